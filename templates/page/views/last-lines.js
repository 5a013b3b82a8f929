// The last lines of each custom node, however old they are. They do not follow the moment that is shown.

import { data } from "../model/data.js";
import { $, createElement, setText, setVisible } from "./dom.js";

/** @import { LastLines } from "../model/data.js" */

/**
 * Show the last line of each node, which unfolds to the lines before it. What the viewer has unfolded stays so.
 * @param {LastLines} linesByNode
 */
export function showLastLines(linesByNode) {
  const section = $("last-lines");
  const nodes = Object.entries(linesByNode);
  setVisible(
    section,
    nodes.some(([, lines]) => lines.length),
  );
  setText($("last-lines-title"), data.live ? "The last lines of each node" : "The last lines of each node in the run");
  for (const [name, lines] of nodes) {
    const box = document.getElementById(`lines-of-${name}`) ?? section.appendChild(createBox(name));
    const [last, all] = box.querySelectorAll("samp");
    setText(last, lines.at(-1) ?? "has printed nothing");
    setText(all, lines.join("\n"));
  }
}

/** @param {string} name */
function createBox(name) {
  const summary = createElement("summary", [createElement("strong", name), " ", createElement("samp")]);
  return createElement("details", [summary, createElement("samp")], { id: `lines-of-${name}` });
}
