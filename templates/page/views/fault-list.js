// The list of the active faults, each with its time left and a button that heals it.

import { player } from "../control/player.js";
import { server } from "../control/server.js";
import { data } from "../model/data.js";
import { run } from "../model/run.js";
import { $, createButton, createElement, runOnce, setText, setVisible } from "./dom.js";

/** @import { Picture } from "../control/player.js" */
/** @import { ActiveFault } from "../model/data.js" */

const MAX_ROOMY_FAULTS = 3; // more get smaller rows

/** @param {ActiveFault} fault */
function buildRow({ id, title }) {
  const left = createElement("small");
  const heal = (/** @type {HTMLElement} */ pressed) => runOnce(pressed, () => server.runAction("heal-fault", [id, title]));
  const button = createButton("Heal", heal, { "aria-label": `Heal ${title}` });
  return { item: createElement("li", [createElement("div", [createElement("b", title), " ", left]), button]), left, button };
}

/**
 * Return how long a fault still lasts at a time of the run.
 * @param {ActiveFault} fault
 * @param {number} t
 */
function describeTimeLeft({ expires }, t) {
  if (expires === null) return "until healed";
  const seconds = Math.ceil((expires - t) / 1e6);
  if (seconds <= 0) return "ends now";
  return seconds < 120 ? `${seconds} s left` : `${Math.round(seconds / 60)} min left`;
}

/**
 * Return the words below the title of a fault.
 * @param {ActiveFault} fault
 * @param {number} t
 */
function describeStatus(fault, t) {
  if (!fault.note) return describeTimeLeft(fault, t);
  return fault.expires === null ? fault.note : `${fault.note}, ${describeTimeLeft(fault, t)}`;
}

/** Return the time of the run that it is now. It comes from the server's clock, since that of a phone may differ. */
function findPresentTime() {
  return ((data.live?.openedAt ?? 0) - run.began) * 1e6 + performance.now() * 1000;
}

export const faultList = {
  /**
   * By the id of the fault. A row stays while its fault does, so that its button keeps the focus.
   * @type {Map<string, ReturnType<typeof buildRow>>}
   */
  rows: new Map(),

  /** @param {Picture} picture */
  draw({ snapshot }) {
    // No node logs that a fault has expired while its nodes are down.
    const faults = snapshot.faults.filter(({ note, expires }) => !note || expires === null || snapshot.t < expires);
    faults.reverse(); // the newest is in sight, even if the list has to scroll
    for (const [id, { item }] of this.rows) {
      if (faults.some((fault) => fault.id === id)) continue;
      item.remove();
      this.rows.delete(id);
    }
    setVisible($("faults"), faults.length);
    setText($("faults-title"), faults.length > MAX_ROOMY_FAULTS ? `${faults.length} active faults` : "Active faults");
    $("faults").classList.toggle("many", faults.length > MAX_ROOMY_FAULTS);
    const present = data.live && faults.length ? run.presentState().faults : [];
    faults.forEach((fault, index) => {
      const row = this.rows.get(fault.id) ?? this.addRow(fault, index);
      const isStillActive = present.some(({ id }) => id === fault.id);
      // Slow motion lets the time of the picture stand still, but a teacher needs to know when the fault really ends.
      setText(
        row.left,
        describeStatus(fault, isStillActive && player.keepsUp && player.hasContact ? findPresentTime() : snapshot.t),
      );
      row.item.classList.toggle("stored", Boolean(fault.note));
      setVisible(row.button, isStillActive && server.isPresenter);
    });
  },

  /**
   * @param {ActiveFault} fault
   * @param {number} index
   */
  addRow(fault, index) {
    const row = buildRow(fault);
    const list = $("fault-list");
    list.insertBefore(row.item, list.children[index] ?? null);
    this.rows.set(fault.id, row);
    return row;
  },
};
