// The header: the actions on the cluster, the choice of the view, sharing, and whether the page is live.

import { lesson } from "../control/lesson.js";
import { player } from "../control/player.js";
import { presenter, takeControl } from "../control/presenter.js";
import { server } from "../control/server.js";
import { data } from "../model/data.js";
import { fillsLanes } from "../model/exchanges.js";
import { run } from "../model/run.js";
import { readColors } from "./canvas.js";
import {
  $,
  createButton,
  createElement,
  createShape,
  findElement,
  runOnce,
  setAttributes,
  setText,
  setVisible,
} from "./dom.js";
import { menu } from "./popups.js";

/** @import { Picture } from "../control/player.js" */
/** @import { Live, decodeInvitation } from "../model/data.js" */
/** @import { Choice } from "./popups.js" */

const MIN_SECONDS_BEHIND = 3; // the server takes up to two more, so that a page that says "live" is less than five behind
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const guestsMayWrite = findElement("guests", HTMLInputElement);

/** @param {boolean} isDark */
function setTheme(isDark) {
  document.documentElement.dataset.theme = isDark ? "dark" : "light";
  readColors();
  player.requestFrame();
}

/**
 * Return a click handler for something that the viewer chooses to look at.
 * @param {() => void} action
 */
export function asViewerAction(action) {
  return () => {
    takeControl();
    action();
  };
}

export function openGuide() {
  findElement("guide", HTMLDialogElement).showModal();
}

/** Return whether the nodes have a leader. Lessons need one. */
export function offersLessons() {
  return !data.live?.isForeign || run.rounds.some((round) => round.leader !== null);
}

/**
 * @param {string} text
 * @param {string} title
 * @param {string} command
 * @param {...string} args
 */
function createActionButton(text, title, command, ...args) {
  return createButton(text, (button) => runOnce(button, () => server.runAction(command, args)), { title });
}

/**
 * Return the actions that are needed less often.
 * @param {Live} live
 */
function listMoreActions(live) {
  /** @type {Choice[]} */
  const choices = [];
  if (offersLessons() && live.offersFaults) {
    const title = "The leader dies while the links are slow, so there are several candidates";
    choices.push({ label: "Split the vote", title, action: () => server.runAction("split-vote") });
  }
  if (!live.isForeign) {
    const isChecked = run.presentState().held.length > 0;
    const title = "While the election timers are held, you decide who is elected: click on a node, and make it time out";
    choices.push({ label: "Hold timers", title, isChecked, action: () => server.runAction(isChecked ? "release" : "hold") });
  }
  if (live.hasClients) {
    const title = "The clients send their messages again";
    choices.push({ label: "Start clients", title, action: () => server.runAction("start", ["clients"]) });
  }
  return choices;
}

/** @param {Live} live */
export function showActions(live) {
  const hasLeader = offersLessons();
  const minority = hasLeader ? "The leader and some others are" : "A minority is";
  const split = createActionButton("Split the cluster", `${minority} cut off from the majority`, "partition", "minority");
  const actions = [createActionButton("Heal", "Start all nodes, and heal all faults", "recover")];
  if (live.offersFaults) actions.unshift(split);
  if (hasLeader) actions.unshift(createActionButton("Kill the leader", "The others elect a new one", "kill", "leader"));
  if (listMoreActions(live).length) {
    const open = (/** @type {HTMLElement} */ button) => menu.openBelow(button, "More actions", listMoreActions(live));
    actions.push(createButton("More", open, { "aria-haspopup": "menu" }));
  }
  if (hasLeader) {
    const choices = live.lessons.map(({ name, summary }) => ({ label: summary, action: () => lesson.start(name) }));
    const open = (/** @type {HTMLElement} */ button) => menu.openBelow(button, "Play a lesson", choices);
    $("orders").append(createButton("Lessons", open, { id: "lessons", "aria-haspopup": "menu" }));
  }
  $("orders").append(createElement("div", actions, { class: "joined" }));
  $("orders").hidden = false;
}

/** @param {ReturnType<typeof decodeInvitation>} invitation */
export function showShareButton({ address, size, path }) {
  const svg = createShape("svg", { viewBox: `0 0 ${size} ${size}`, role: "img", "aria-label": `A QR code for ${address}` });
  createShape("path", { d: path, stroke: "#000", "stroke-width": 1 }, svg);
  $("picture").replaceChildren(svg);
  $("address").textContent = address;
  $("share").hidden = false;
  $("share").onclick = () => {
    guestsMayWrite.checked = server.guestsMayWrite;
    findElement("code", HTMLDialogElement).showModal();
  };
  guestsMayWrite.onchange = () => server.post("guests", { mayWrite: guestsMayWrite.checked });
}

/**
 * Return the class and the text of the button that says whether the page is live.
 * @param {Picture | null} picture
 */
function describeConnection(picture) {
  if (server.connectionProblem) return { className: "lost", text: server.connectionProblem };
  if (server.problem) return { className: "lost", text: "no contact" };
  const { isDown, members, nodes } = run.presentState();
  if (isDown && members.every((id) => nodes[id].hasFinished)) return { className: "behind", text: "finished" };
  if (isDown) return { className: "lost", text: "cluster down" };
  const seconds = Math.floor((picture?.behindMs ?? 0) / 1000);
  if (seconds >= 120) return { className: "behind", text: `${Math.floor(seconds / 60)} min behind` };
  if (seconds >= MIN_SECONDS_BEHIND) return { className: "behind", text: `${seconds} s behind` };
  return player.playing ? { className: "", text: "live" } : { className: "behind", text: "go live" };
}

export const header = {
  setUp() {
    document.title = data.title;
    $("title").textContent = data.title;
    $("as-ring").onclick = asViewerAction(() => player.setView("ring"));
    $("as-lanes").onclick = asViewerAction(() => player.setView("lanes"));
    $("now").onclick = asViewerAction(() => player.goLive());
    $("follow").onclick = () => presenter.follow(!presenter.isFollowed);
    $("help").onclick = openGuide;
    $("theme").onclick = () => setTheme(document.documentElement.dataset.theme !== "dark");
    prefersDark.addEventListener("change", () => setTheme(prefersDark.matches));
    setTheme(prefersDark.matches);
  },

  /** @param {Picture | null} picture */
  draw(picture) {
    setAttributes($("as-ring"), { "aria-pressed": String(player.view === "ring") });
    setAttributes($("as-lanes"), { "aria-pressed": String(player.view === "lanes") });
    if (!data.live) return;
    document.body.classList.toggle("no-lanes", !fillsLanes());
    if (server.connectionProblem === "ended") for (const id of ["orders", "share"]) setVisible($(id), false);
    setVisible($("watching"), server.role === "guest");
    setVisible($("follow"), server.role === "guest");
    setAttributes($("follow"), { "aria-pressed": String(presenter.isFollowed) });
    const { className, text } = describeConnection(picture);
    setVisible($("now"), true);
    setAttributes($("now"), { class: className });
    setText($("now"), text);
  },
};
