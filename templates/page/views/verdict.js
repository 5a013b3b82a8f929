// What is known about the file as a whole: the verdict of `verify`, and its repairs.

import { player } from "../control/player.js";
import { run } from "../model/run.js";
import { formatClock, spellNumber } from "../model/words.js";
import { openDetail, showsDetailOf } from "./detail.js";
import { $, createElement, setVisible } from "./dom.js";

/** @import { Verdict } from "../model/data.js" */

/** @type {Record<string, string>} */
const VERDICT_SYMBOLS = { PASS: "✓", FAIL: "✗" };
/**
 * "open" is the style for a verdict that is inconclusive or out of date.
 * @type {Record<string, string>}
 */
const VERDICT_CLASSES = { PASS: "", FAIL: "broken" };
/** @type {Intl.DateTimeFormatOptions} */
const TIME_FORMAT = { dateStyle: "medium", timeStyle: "medium" };
const FAILED_ANSWERS = ["no", "probably not"];

/**
 * Show the result of `verify` on its button. A new failure opens the details at once.
 * @param {Verdict} result
 */
export function showVerdict(result) {
  const button = $("proof");
  const isNewFailure = result.verdict === "FAIL" && !button.classList.contains("broken");
  button.hidden = false;
  button.className = VERDICT_CLASSES[result.verdict] ?? "open";
  button.textContent = `${VERDICT_SYMBOLS[result.verdict] ?? "…"} ${result.text}`;
  if (result.checkedAt) button.append(createElement("small", describeTime(result)));
  button.title = result.text; // a small page shortens it
  button.onclick = () => openVerdictDetail(result);
  if (showsDetailOf("verdict")) drawVerdictDetail(result);
  if (isNewFailure) openVerdictDetail(result);
}

/** @param {Verdict} result */
function openVerdictDetail(result) {
  drawVerdictDetail(result);
  // A traceback ends with the error, and the steps of two writers with their conflict.
  $("detail").querySelector("samp:last-child")?.scrollIntoView({ block: "nearest" });
  $("proof").scrollIntoView({ block: "nearest" }); // a phone has it below the ring
  player.nextViolation(); // does nothing if there is none
}

/** @param {Verdict} result */
function describeTime({ checkedAt }) {
  return checkedAt && `The last check was on ${new Date(checkedAt).toLocaleString("en-GB", TIME_FORMAT)}.`;
}

/** @param {string[]} texts */
function createParagraphs(...texts) {
  return texts.filter(Boolean).map((text) => createElement("p", text));
}

/**
 * Return quoted lines. Those that follow each other under the same label, as in a traceback, have it only once.
 * @param {Verdict["quotes"][number]["lines"]} lines
 */
function createQuote(lines) {
  const nodes = lines.map(({ label }) => /^[\d.]+ s {2}(.+)/.exec(label)?.[1]); // of the steps of two writers
  const cells = lines.flatMap(({ label, text }, index) => {
    const attributes = { class: nodes[index] === nodes[0] ? "" : "second" };
    return [
      createElement("b", label === lines[index - 1]?.label ? "" : label, attributes),
      createElement("samp", text, attributes),
    ];
  });
  return createElement("blockquote", cells, { class: nodes[0] ? "steps" : "" });
}

/** @param {Verdict} result */
function drawVerdictDetail(result) {
  const [advice, ...commands] = result.nextStep.split("\n").map((line) => line.trim());
  const paragraphs = [
    ...createParagraphs(result.before, ...result.notes),
    ...result.quotes.flatMap(({ detail, lines }) => [...createParagraphs(detail), createQuote(lines)]),
    ...createParagraphs(advice),
    ...commands.map((command) => createElement("pre", command)),
  ];
  const answers = result.answers.map(({ question, answer, evidence }) => ({
    label: answer,
    text: `${question} ${evidence}`,
    isBroken: FAILED_ANSWERS.includes(answer),
  }));
  const rules = result.rules.map(({ status, rule, text }) => ({
    label: VERDICT_SYMBOLS[status] ?? "not checked",
    text: `${rule}: ${text}`,
    isBroken: status === "FAIL",
  }));
  openDetail("What was checked", paragraphs, answers.length > 0 ? answers : rules, "verdict");
}

/** Show how often the file was repaired in the whole run. Unlike the caption of a repair, this stays on the page. */
export function drawRepairs() {
  const button = $("repairs");
  const last = run.repairs.at(-1);
  setVisible(button, last);
  if (!last) return;
  const times = run.repairs.length === 1 ? "" : ` ${spellNumber(run.repairs.length)} times, last`;
  const text = `The file was repaired${times} at ${formatClock(last.t)}.`;
  if (text === button.textContent) return;
  button.textContent = text;
  button.onclick = openRepairsDetail;
  if (showsDetailOf("repairs")) openRepairsDetail();
}

function openRepairsDetail() {
  const rows = run.repairs.map(({ t, text }) => ({ label: formatClock(t), text }));
  openDetail("Repairs of the file", [], rows, "repairs");
}
