// Each node's log as a row of rounds, colored by term.
const TERM_COLORS = 8;
const LOG_LEFT = 24; // pixels for the number of the node
const LOG_TOP = 18; // and for the numbers of the rounds
const CELL = 26;

// The rounds to draw: the end of every log, and as many rounds before each end as fit. null stands for rounds that are left out.
function chooseColumns(lasts, room) {
  if (Math.max(0, ...lasts) <= room) return Array.from({ length: room }, (_, index) => index + 1);
  const ends = [...new Set(lasts)].filter((last) => last > 0).sort((a, b) => b - a);
  const withGaps = (rounds) =>
    [...rounds]
      .sort((a, b) => a - b)
      .flatMap((round, index, all) => (index && all[index - 1] < round - 1 ? [null, round] : [round]));
  const chosen = new Set();
  for (let depth = 0; depth < room; depth++)
    for (const end of ends) {
      const round = end - depth;
      if (round > 0 && withGaps(new Set([...chosen, round])).length <= room) chosen.add(round);
    }
  return withGaps(chosen);
}

const logs = {
  svg: $("logs"),
  drawn: "",
  draw(look) {
    const nodes = look.members.map((id) => look.nodes[id]);
    const width = this.svg.clientWidth;
    const rowHeight = Number(getComputedStyle(this.svg).getPropertyValue("--row")) / Math.max(1, (nodes.length / 6) ** 0.6);
    const facts = nodes.map(({ process, last, terms }) => [process, last, terms]);
    const key = JSON.stringify([width, rowHeight, look.members, look.leaders, look.decided, look.decidedTerms, facts]);
    if (key === this.drawn) return;
    this.drawn = key;
    this.svg.replaceChildren();
    this.svg.setAttribute("height", Math.ceil(LOG_TOP + rowHeight * nodes.length));
    const lasts = nodes.map(({ last }) => last ?? 0);
    const columns = chooseColumns(lasts, Math.max(1, Math.floor((width - LOG_LEFT) / CELL)));
    if (nodes.some(({ last }) => last !== null)) this.drawNumbers(columns, Math.max(...lasts));
    look.members.forEach((id, row) => {
      const y = LOG_TOP + row * rowHeight;
      const g = shape(
        "g",
        { class: `row ${look.nodes[id].process}`, "data-log": id, transform: `translate(0 ${y})` },
        this.svg,
      );
      g.setAttribute("font-size", Math.min(13, rowHeight * 0.75));
      this.drawRow(g, id, look, columns, rowHeight);
    });
  },
  // From the right, as many numbers as have room.
  drawNumbers(columns, highest) {
    let freeUntil = this.svg.clientWidth + 5;
    for (let column = columns.length - 1; column >= 0; column--) {
      const round = columns[column];
      if (round === null || round > highest) continue;
      const half = String(round).length * 3.6;
      const x = Math.min(LOG_LEFT + (column + 0.5) * CELL - 1, this.svg.clientWidth - half);
      if (x + half + 5 > freeUntil || x < half) continue;
      shape("text", { class: "number", x, y: 8 }, this.svg, round);
      freeUntil = x - half;
    }
  },
  drawRow(g, id, look, columns, height) {
    const node = look.nodes[id];
    const y = height / 2 - 1;
    shape("text", { class: look.leaders.includes(id) ? "owner leads" : "owner", x: 9, y }, g, id);
    if (node.last === null) {
      shape("text", { class: "unknown", x: LOG_LEFT, y }, g, "unknown");
      return;
    }
    columns.forEach((round, column) => {
      const x = LOG_LEFT + column * CELL;
      if (round === null) {
        if (node.last > columns[column - 1]) shape("text", { class: "gap", x: x + CELL / 2 - 1, y }, g, "…");
        return;
      }
      if (round > node.last) return;
      const term = termAt(node.terms, round);
      const isDecided = round <= look.decided && term !== null && term === termAt(look.decidedTerms, round);
      const color = term === null ? "" : `term-${term % TERM_COLORS}`;
      const cell = shape("g", { class: `cell ${color} ${isDecided ? "decided" : ""}`, "data-round": round }, g);
      const fate = isDecided ? "decided" : "not known to be decided";
      shape("title", {}, cell, `Round ${round} of node ${id}: term ${term ?? "unknown"}, ${fate}`);
      shape("rect", { x: x + 0.5, y: 0.5, width: CELL - 3, height: height - 3, rx: 3 }, cell);
      const text = shape("text", { x: x + CELL / 2 - 1, y }, cell, term ?? "?");
      if (term > 99) text.setAttribute("font-size", 9);
    });
  },
};

// --- the legend ---
const drawCell = (classes) => (g) => {
  const cell = shape("g", { class: `cell ${classes}` }, g);
  shape("rect", { x: -12, y: -12, width: 24, height: 24, rx: 3 }, cell);
  shape("text", { "font-size": 17 }, cell, "2");
};
const drawTraveller = (kind) => (g) => TRAVELLERS[kind](shape("g", { class: classOfTraveller(kind) }, g));
const LEGEND = [
  [drawCell("term-2 decided"), "round of term 2, decided (committed)"],
  [drawCell("term-2"), "round that is not decided"],
  [drawTraveller("leads"), "leader"],
  [(g) => shape("path", { class: "timer", d: "M0-11A11 11 0 1 1-11 0" }, g), "election timer, running down"],
  [drawTraveller("asks"), "request for a vote (RequestVote)"],
  [drawTraveller("ballot"), "ballot (AppendEntries)"],
  [drawTraveller("vote"), "vote: yes"],
  [drawTraveller("grant"), "permission to write the file"],
  [drawTraveller("send"), "a client's message"],
];
const KEYS = [
  ["Space", "pause"],
  ["← →", "step"],
  ["End", "present"],
  ["R", "ring"],
  ["L", "lanes"],
  ["V", "broken rule"],
];
for (const legend of document.querySelectorAll(".legend")) {
  const items = LEGEND.map(([draw, text]) => {
    const icon = shape("svg", { viewBox: "-16 -16 32 32", "aria-hidden": "true" });
    draw(icon);
    return make("li", [icon, text]);
  });
  const keys = KEYS.flatMap(([key, text]) => [make("span", [make("kbd", key), ` ${text}`]), " "]);
  legend.append(make("ul", items), make("p", keys, { class: "keys" }));
}
