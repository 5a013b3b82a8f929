// The shared file up to the moment that is shown.

import { messages } from "../control/messages.js";
import { player } from "../control/player.js";
import { takeControl } from "../control/presenter.js";
import { server } from "../control/server.js";
import { data, decodeLine } from "../model/data.js";
import { listWrittenLines } from "../model/exchanges.js";
import { indexAfter } from "../model/numbers.js";
import { run } from "../model/run.js";
import { countText, joinWords } from "../model/words.js";
import { explainRound, isClientNumber, openDetail } from "./detail.js";
import { $, createButton, createElement, moveFocusByKey, setText } from "./dom.js";

/** @import { Marks } from "../control/lesson.js" */
/** @import { Picture } from "../control/player.js" */
/** @import { Line, Round, Scene } from "../model/data.js" */

const ENTRY_HEIGHT = 28; // pixels
const MAX_LINES = 500; // to scroll through

/**
 * Return how many messages of a round are in the file after some turns. A turn writes consecutive messages of one node.
 * @param {Round} round
 * @param {number} writtenTurns
 */
function countWrittenLines(round, writtenTurns) {
  let turns = 0;
  let previousNode = null;
  let count = 0;
  for (const { node } of round.lines) {
    if (node !== previousNode) {
      turns++;
      previousNode = node;
    }
    if (turns > writtenTurns) break;
    count++;
  }
  return count;
}

/**
 * Return the label of a session in the list of messages. Sessions of `votesync send` have random names, and get none.
 * @param {string} session
 */
function nameSender(session) {
  if (isClientNumber(session)) return `client ${session}`;
  return session.startsWith("send-") ? "" : session;
}

/** @param {Line} line */
function createLineContent(line) {
  const sender = nameSender(line.session);
  return [
    createElement("b", String(line.node), { title: `written through node ${line.node}` }),
    line.timestamp && createElement("code", line.timestamp),
    sender && createElement("i", sender),
    createElement("span", line.text),
  ];
}

/**
 * Give a round all of its messages. A saved page lacks them only if its file is large, and then names a command.
 * @param {Round} round
 */
async function readWholeRound(round) {
  if (!data.live) {
    const command = createElement("pre", `votesync file --messages --after ${round.bytes?.start ?? 0}`);
    openDetail(`Round ${round.number}`, [createElement("p", "The file is too large for this page. To read on:"), command]);
    return;
  }
  const rows = await server.post("round", round.bytes ?? {});
  if (rows?.length) round.lines = rows.map(decodeLine);
  filePanel.drawnKey = "";
  player.requestFrame();
}

/**
 * @param {Round} round
 * @param {Line} line
 */
async function explainLine(round, line) {
  if (data.live && round.bytes && line.text.endsWith("…")) await readWholeRound(round);
  explainRound(round, round.lines.find(({ number }) => number && number === line.number) ?? line);
}

/**
 * Return the rows of the messages before the first round, of which no log of this run tells.
 * @param {number} limit
 */
function createEarlierRows(limit) {
  const end = run.rounds.find((round) => round.bytes)?.bytes?.start ?? Infinity;
  const lines = data.earlier.filter(({ offset }) => offset < end).slice(-limit);
  return lines.map(({ offset, line }) => {
    const explain = () => openDetail(`“${line.text}”`, [createElement("p", "It is older than the rounds of this page.")]);
    return createButton(createLineContent(line), explain, { tabindex: -1, "data-entry": `earlier:${offset}` });
  });
}

/**
 * @param {Round} round
 * @param {Line} line
 * @param {string} classes
 */
function createEntry(round, line, classes) {
  const isOwn = line.timestamp === String(messages.lastWritten?.timestamp);
  return createButton(createLineContent(line), () => explainLine(round, line), {
    title: line.number ? `Line ${line.number.toLocaleString("en")}: why is it here?` : "Why is it here?",
    class: joinWords(classes, isOwn && "mine"),
    tabindex: -1,
    "data-entry": `${round.number}:${round.lines.indexOf(line)}`,
  });
}

/**
 * Return the rows of what custom nodes have written, with a heading for each round of the file.
 * @param {ReturnType<typeof listWrittenLines>} written
 */
function createCustomRows(written) {
  const unsorted = new Set(written.filter(({ line }) => line.isMisplaced).map(({ line }) => line.fileRound));
  const rows = [];
  let fileRound = null;
  let nextIndex = 0;
  for (const { exchange, line } of written) {
    if (line.fileRound !== fileRound) {
      fileRound = line.fileRound;
      nextIndex = 0;
      if (unsorted.has(fileRound)) rows.push(createElement("h3", `Round ${fileRound} is not sorted`, { class: "broken" }));
      else rows.push(createElement("h3", `Round ${fileRound}`));
    }
    if (line.index > nextIndex) rows.push(createElement("p", `⋯ ${line.index - nextIndex} more`));
    nextIndex = line.index + 1;
    rows.push(createEntry(exchange, line, joinWords(line === written.at(-1)?.line && "new", line.isMisplaced && "broken")));
  }
  return rows;
}

/**
 * Return the rows of a file in the user's own format. A binary file has a description with the number 0.
 * @param {[number, string][]} lines
 */
function createOwnRows(lines) {
  const [first] = lines[0];
  const rows = lines.map(([number, text]) =>
    number ? createElement("div", [createElement("i", String(number)), createElement("samp", text)]) : createElement("p", text),
  );
  if (first > 1) rows.unshift(createElement("p", `⋯ ${countText(first - 1, "earlier line")}`));
  return rows;
}

export const filePanel = {
  element: $("entries"),
  height: 0,
  // These identify what is drawn, so that most frames can skip drawing.
  drawnKey: "",
  drawnScenes: run.scenes,
  drawnLines: "",
  wasViolation: false,
  hasOwnLines: false,
  path: data.path || $("path").textContent,
  isScrolledBack: false, // by the viewer. Only then does the list have many more rows than fit
  automaticTop: 0, // where the page itself has scrolled to

  setUp() {
    this.showOwnLines(data.ownLines);
    if (!data.live && !this.hasOwnLines && !run.rounds.some((round) => round.lines.length)) {
      setText($("path"), data.isCustom ? "No entry is in the file" : "The file is not in this page");
    }
    new ResizeObserver(() => {
      this.height = this.element.clientHeight;
      if (this.hasOwnLines) this.element.scrollTop = this.element.scrollHeight;
      player.requestFrame();
    }).observe(this.element);
    this.element.addEventListener("keydown", (event) => this.onKeyDown(event));
    this.element.addEventListener("scroll", () => this.onScroll());
  },

  /**
   * Show a file in the user's own format. Nothing dates its lines, so they do not follow the moment that is shown.
   * @param {[number, string][]} lines
   */
  showOwnLines(lines) {
    const { element } = this;
    const follows = element.scrollHeight - element.clientHeight - element.scrollTop < 2;
    this.hasOwnLines = lines.length > 0;
    const when = data.live ? ", as it is now" : ", after its last write";
    setText($("path"), `${this.path}${this.hasOwnLines ? when : ""}`);
    element.replaceChildren(...(this.hasOwnLines ? createOwnRows(lines) : []));
    if (follows) element.scrollTop = element.scrollHeight;
    this.drawnKey = "";
    this.drawnLines = "";
  },

  onScroll() {
    const { scrollHeight, clientHeight, scrollTop } = this.element;
    if (scrollTop === this.automaticTop) return;
    this.isScrolledBack = scrollHeight - clientHeight - scrollTop >= 2;
    player.requestFrame();
  },

  /** Return the lines that begin in the visible part of the list or below it, or else the last one, which is too long. */
  listEntriesFromTop() {
    const { top } = this.element.getBoundingClientRect();
    const entries = [...this.element.querySelectorAll("button")];
    return entries.filter((entry) => entry.getBoundingClientRect().top >= top || entry === entries.at(-1));
  },

  /**
   * The list is one stop for Tab. Up and Down choose a line, and pause, so that it stays on the screen.
   * @param {KeyboardEvent} event
   */
  onKeyDown(event) {
    moveFocusByKey(event, this.listEntriesFromTop());
    if (!event.defaultPrevented) return;
    takeControl();
    player.setPlaying(false);
  },

  /**
   * @param {Picture} picture
   * @param {Marks} marks
   */
  draw({ scene, animation, ms }, { message }) {
    if (this.hasOwnLines) return;
    const writtenTurns = animation.countWrittenTurns(ms);
    const isPlayed = ms < animation.length || !player.roundFilter;
    const lastIndex = scene.kind === "round" ? run.rounds.indexOf(scene) : indexAfter(run.rounds, scene.start) - 1;
    const position = [scene.kind, scene.start, writtenTurns, isPlayed];
    const key = [...position, messages.lastWritten?.id, message?.line.text, this.height, this.isScrolledBack].join();
    if (key === this.drawnKey && run.scenes === this.drawnScenes) return;
    this.drawnKey = key;
    this.drawnScenes = run.scenes;
    if (data.isCustom) {
      this.drawCustomFile(scene, writtenTurns);
      return;
    }

    // The message that a lesson is about stays in view while other clients keep writing.
    const markedIndex = message ? run.rounds.indexOf(message.round) : -1;
    const isPinned = markedIndex >= 0 && markedIndex <= lastIndex && !(isPlayed && message?.round === scene);
    const rows = [];
    // Separators are lower than lines, and something has to be left to scroll to.
    const maxRows = this.isScrolledBack ? 2 * MAX_LINES : 3 * Math.max(3, this.height / ENTRY_HEIGHT);
    for (let index = isPinned ? markedIndex : lastIndex; index >= 0 && rows.length < maxRows; index--) {
      const isCurrent = run.rounds[index] === scene && isPlayed;
      rows.unshift(...this.createRows(index, isCurrent ? writtenTurns : null, message?.line));
    }
    if (rows.length < maxRows) rows.unshift(...createEarlierRows(Math.ceil(maxRows) - rows.length));
    if (isPinned) {
      const lastLine = run.rounds.findLast(({ lines }, index) => index <= lastIndex && lines.length)?.lines.at(-1);
      rows.length = rows.findIndex((row) => row.classList.contains("marked")) + 1;
      if (lastLine !== message?.line) rows.push(createElement("p", "⋯ later messages"));
    }
    this.replaceRowsInPlace(rows);
  },

  /**
   * Replace the rows, and show their end. If the viewer has scrolled back to a line that is still there, it stays in its place.
   * @param {HTMLElement[]} rows
   */
  replaceRowsInPlace(rows) {
    const { element } = this;
    const first = this.isScrolledBack ? this.listEntriesFromTop()[0] : undefined;
    const top = first?.getBoundingClientRect().top ?? 0;
    this.replaceRows(rows);
    const same = first && rows.find((row) => row.dataset.entry === first.dataset.entry);
    element.scrollTop = same ? element.scrollTop + same.getBoundingClientRect().top - top : element.scrollHeight;
    this.automaticTop = element.scrollTop;
    this.isScrolledBack = Boolean(same);
  },

  /**
   * Show the end of the file, unless the viewer has scrolled away. At a broken rule, show the first unsorted round.
   * @param {Scene} scene
   * @param {number} count the lines that the scene has written
   */
  drawCustomFile(scene, count) {
    const { element } = this;
    const isViolation = scene.kind === "violation";
    const written = listWrittenLines(scene, count, MAX_LINES);
    const key = [isViolation, written.length, written.at(-1)?.line.number, this.height].join();
    if (key === this.drawnLines) return;
    this.drawnLines = key;
    const positions = [this.automaticTop, element.scrollHeight - element.clientHeight];
    const follows = isViolation !== this.wasViolation || positions.some((top) => Math.abs(element.scrollTop - top) < 2);
    this.wasViolation = isViolation;
    this.replaceRows(createCustomRows(written));
    if (!follows) return;
    const misplaced = isViolation && element.querySelector("button.broken");
    if (misplaced instanceof HTMLElement) element.scrollTop = misplaced.offsetTop + 2 * ENTRY_HEIGHT - this.height;
    else element.scrollTop = element.scrollHeight;
    this.automaticTop = element.scrollTop;
  },

  /**
   * Return the rows of a round. `writtenTurns` is null unless the round is being played, and Infinity once it is written.
   * @param {number} index
   * @param {number | null} writtenTurns
   * @param {Line | undefined} marked
   */
  createRows(index, writtenTurns, marked) {
    const round = run.rounds[index];
    const rows = [];
    // Rounds without messages have numbers too, so only the positions in the file tell whether something is left out.
    const gap = (round.bytes?.start ?? 0) - (run.rounds[index - 1]?.bytes?.end ?? Infinity);
    if (gap > 0) rows.push(createElement("p", `⋯ ${gap.toLocaleString("en")} bytes are left out`));
    const turns = writtenTurns ?? Infinity;
    for (const line of round.lines.slice(0, countWrittenLines(round, turns))) {
      rows.push(createEntry(round, line, joinWords(writtenTurns !== null && "new", line === marked && "marked")));
    }
    if (turns < Infinity) return rows;
    const omitted = (round.count ?? 0) - round.lines.length; // `lines` is only a sample of its messages
    if (omitted > 0 && round.lines.length) {
      const text = `and ${omitted.toLocaleString("en")} more`;
      rows.push(
        createButton(text, () => readWholeRound(round), { class: "more", tabindex: -1, "data-entry": `${round.number}:more` }),
      );
    }
    rows.push(createElement("hr"));
    return rows;
  },

  /**
   * Replace the rows. If one of them has the focus, it stays in the list.
   * @param {HTMLElement[]} rows
   */
  replaceRows(rows) {
    const focused = this.element.querySelector("button:focus")?.getAttribute("data-entry");
    this.element.replaceChildren(...rows);
    if (focused) (rows.find((row) => row.dataset.entry === focused) ?? this.element).focus({ preventScroll: true });
  },
};
