// The form for a message, and the list of those that are not in the list of the file.

import { messages } from "../control/messages.js";
import { server } from "../control/server.js";
import { welcome } from "../control/welcome.js";
import { data } from "../model/data.js";
import { run } from "../model/run.js";
import { nameNodes } from "../model/words.js";
import { $, createElement, findElement, setVisible } from "./dom.js";

/** @import { Draft, PageMessage } from "../control/messages.js" */

/** @typedef {Draft & Partial<PageMessage>} ListedMessage */

const MAX_LISTED = 3;
const MAX_OUTCOMES = 2; // closing one shows an earlier one
/** @type {Record<string, string>} */
const OUTCOME_LABELS = { acknowledged: "acknowledged", written: "written late", failed: "given up" };

const input = findElement("text", HTMLInputElement);
const recipient = findElement("recipient", HTMLSelectElement);

/**
 * Send what is typed to a node, or else a line that names the node.
 * @param {number} node
 * @param {boolean} cutsOff
 */
export function sendTypedText(node, cutsOff) {
  const text = input.value.trim() ? input.value : `Hello, node ${node}`;
  input.value = "";
  return messages.send(text, node, cutsOff);
}

/** @param {PageMessage} message */
function createOutcomeRow({ id, state, text, reason }) {
  const close = createElement("button", "×");
  close.setAttribute("aria-label", `Hide the outcome of “${text}”`);
  close.onclick = () => messages.dismiss(id);
  const label = createElement("i", OUTCOME_LABELS[state]);
  const row = createElement("li", [label, createElement("span", text), close, createElement("small", reason)]);
  row.dataset.outcome = state;
  return row;
}

/**
 * Return the last messages. Those of others do not displace this tab's.
 * @param {ListedMessage[]} listed
 */
function listLatest(listed) {
  const isOwn = (/** @type {ListedMessage} */ { id }) => !id || messages.own.has(id) || id === messages.lastWritten?.id;
  return [...listed.filter((message) => !isOwn(message)), ...listed.filter(isOwn)].slice(-MAX_LISTED);
}

/** @param {ListedMessage} message */
function createWaitingRow({ state, text, node }) {
  const whereabouts = node === null ? "sending" : `waits at ${nameNodes([node])}`;
  const label = createElement("i", state === "written" ? "written" : whereabouts, { class: state ?? "" });
  return createElement("li", [label, createElement("span", text)]);
}

export const messageForm = {
  drawnMembers: "",
  drawnWaiting: "",

  setUp() {
    $("write").onsubmit = async (event) => {
      event.preventDefault();
      const text = input.value;
      if (!text.trim()) return;
      input.value = "";
      const isAccepted = await messages.send(text, recipient.value === "" ? null : Number(recipient.value));
      if (!isAccepted) input.value ||= text; // so that it need not be typed again
    };
  },

  draw() {
    setVisible($("write"), data.live?.takesMessages && (server.isPresenter || server.guestsMayWrite));
    setVisible(recipient, server.isPresenter && !welcome.isShown);
    this.drawRecipients(run.presentState().members);
    this.drawWaiting(listLatest([...messages.unlisted, ...messages.waiting]), messages.unconfirmed.slice(-MAX_OUTCOMES));
  },

  /** @param {number[]} members */
  drawRecipients(members) {
    if (members.join() === this.drawnMembers) return;
    this.drawnMembers = members.join();
    const chosen = recipient.value;
    recipient.replaceChildren(new Option("any node", ""), ...members.map((id) => new Option(nameNodes([id]), String(id))));
    recipient.value = members.map(String).includes(chosen) ? chosen : "";
  },

  /**
   * @param {ListedMessage[]} waiting
   * @param {PageMessage[]} unconfirmed
   */
  drawWaiting(waiting, unconfirmed) {
    const key = JSON.stringify([waiting, unconfirmed]);
    if (key === this.drawnWaiting) return;
    this.drawnWaiting = key;
    $("waiting").replaceChildren(...unconfirmed.map(createOutcomeRow), ...waiting.map(createWaitingRow));
  },
};
