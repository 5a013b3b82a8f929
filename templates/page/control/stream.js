// Receives the updates of a live page.

import { decodeUpdate, decodeVerdict } from "../model/data.js";
import { run } from "../model/run.js";
import { lesson } from "./lesson.js";
import { messages } from "./messages.js";
import { player } from "./player.js";
import { presenter } from "./presenter.js";
import { server } from "./server.js";
import { Signal } from "./signal.js";
import { welcome } from "./welcome.js";

/** @import { LastLines, Verdict } from "../model/data.js" */

/**
 * Emitted for each verdict of `verify`.
 * @type {Signal<Verdict>}
 */
export const verdictReceived = new Signal();

/**
 * Emitted with the last lines of a file in the user's own format, each with its number, whenever they change.
 * @type {Signal<[number, string][]>}
 */
export const ownLinesReceived = new Signal();

/**
 * Emitted with the last lines of the custom nodes, whenever one of them has printed something.
 * @type {Signal<LastLines>}
 */
export const lastLinesReceived = new Signal();

/** @param {object} content */
function updateRun(content) {
  run.update(decodeUpdate(content));
  welcome.refresh();
  lesson.refresh();
  player.refresh();
}

function showContact() {
  player.hasContact = !server.connectionProblem && !server.problem;
  player.requestFrame();
}

/**
 * Follow the server's events after the one with the number `cursor`.
 * @param {number} cursor
 */
export function listenToServer(cursor) {
  const stream = new EventSource(`events?cursor=${cursor}`);
  let isPolling = false; // the server ends each stream at once if this browser has too many
  /** @type {Record<string, (content: any) => void>} */
  const handlers = {
    update: updateRun,
    between: updateRun,
    violations: (violations) => updateRun({ violations }),
    proof: (content) => verdictReceived.emit(decodeVerdict(content)),
    ownLines: (lines) => ownLinesReceived.emit(lines),
    lastLines: (lines) => lastLinesReceived.emit(lines),
    messages: (all) => messages.update(all),
    lesson: (step) => lesson.setStep(step),
    view: (view) => presenter.setView(view),
    problem(problem) {
      server.problem = problem;
    },
    guestsMayWrite(isAllowed) {
      server.guestsMayWrite = isAllowed;
    },
    poll() {
      isPolling = true;
    },
    reload: () => location.reload(),
    gone() {
      stream.close();
      Object.assign(server, { connectionProblem: "ended", problem: "", role: "unknown", guestsMayWrite: false });
      welcome.end();
      lesson.setStep(null);
      messages.update([]);
    },
  };
  for (const [name, handle] of Object.entries(handlers)) {
    stream.addEventListener(name, (event) => {
      handle(JSON.parse(event.data));
      showContact();
    });
  }
  stream.onopen = () => {
    server.connectionProblem = "";
    showContact();
  };
  stream.onerror = () => {
    if (stream.readyState === EventSource.CLOSED) server.connectionProblem = "refused";
    else if (!isPolling) server.connectionProblem = "reconnecting";
    isPolling = false;
    showContact();
  };
}
