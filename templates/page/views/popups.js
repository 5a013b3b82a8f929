// The tooltip and the menu.

import { player } from "../control/player.js";
import { $, closestTo, createButton, createElement, moveFocusByKey, setAttributes } from "./dom.js";

/** @typedef {{ label: string, action: () => unknown, title?: string, isChecked?: boolean }} Choice */

/**
 * @param {HTMLElement} box
 * @param {Node[]} children
 * @param {number} x
 * @param {number} y
 */
function showPopup(box, children, x, y) {
  box.replaceChildren(...children);
  box.hidden = false;
  box.style.left = "0"; // otherwise its width would be limited by its previous position
  box.style.left = `${Math.max(0, Math.min(innerWidth - box.offsetWidth, x))}px`;
  box.style.top = `${Math.max(0, Math.min(innerHeight - box.offsetHeight, y))}px`;
}

export const tooltip = {
  /**
   * @param {(string | false | null | undefined)[]} lines
   * @param {number} x
   * @param {number} y
   */
  show(lines, x, y) {
    const rows = lines.flatMap((line) => line || []).map((line, index) => createElement(index === 0 ? "strong" : "div", line));
    showPopup($("tip"), rows, x + 14, y + 16);
  },

  hide() {
    $("tip").hidden = true;
  },
};

export const menu = {
  /**
   * The element that gets the focus back.
   * @type {HTMLElement | SVGElement | null}
   */
  opener: null,

  /**
   * @param {string} title
   * @param {Choice[]} choices
   * @param {number} x
   * @param {number} y
   * @param {HTMLElement | SVGElement | null} [opener]
   */
  open(title, choices, x, y, opener = null) {
    this.opener = opener;
    tooltip.hide();
    const items = choices.map((choice) => this.createItem(choice));
    setAttributes($("menu"), { "aria-label": title });
    showPopup($("menu"), [createElement("p", title), ...items], x, y);
    items[0]?.focus();
  },

  /**
   * @param {HTMLElement} button
   * @param {string} title
   * @param {Choice[]} choices
   */
  openBelow(button, title, choices) {
    const box = button.getBoundingClientRect();
    this.open(title, choices, box.left, box.bottom + 6, button);
  },

  /** @param {Choice} choice */
  createItem({ label, action, title = "", isChecked }) {
    const choose = () => {
      this.close();
      action();
    };
    const item = createButton(label, choose, { role: "menuitem", tabindex: -1, title });
    if (isChecked !== undefined) setAttributes(item, { role: "menuitemcheckbox", "aria-checked": String(isChecked) });
    return item;
  },

  close() {
    if ($("menu").hidden) return;
    $("menu").hidden = true;
    this.opener?.focus();
  },
};

export function setUpPopups() {
  $("menu").addEventListener("keydown", (event) => {
    const items = [...$("menu").querySelectorAll("button")];
    moveFocusByKey(event, items);
    if (event.key === "Home") items[0].focus();
    if (event.key === "End") items.at(-1)?.focus();
    if (event.key === "Tab") menu.close(); // the focus then moves on from the opener
  });
  document.addEventListener("pointerdown", (event) => {
    if (closestTo(event, "#menu")) return;
    menu.close();
    if (!closestTo(event, "#ring")) tooltip.hide();
  });
  player.changed.listen(() => {
    if (player.playing) tooltip.hide();
  });
}
