// Each node's log as a row of rounds, colored by term.
const TERM_COLORS = 8;
// Sizes in pixels, before the style sheet's `--scale` enlarges them on a large screen:
const LOG_LEFT = 24; // for the number of the node
const LOG_TOP = 18; // for the numbers of the rounds
const CELL_WIDTH = 26;
const DIGIT_WIDTH = 8;
const MIN_FIELD_WIDTH = 34;
// The fields to the right of each log: whom the node voted for, and the newest leader's indexes for it.
const FIELDS = ["vote", "match", "next"];

// Return the rounds in ascending order, with a null for each gap between them.
function withGaps(rounds) {
  const columns = [];
  for (const round of [...rounds].sort((a, b) => a - b)) {
    if (columns.length && columns.at(-1) < round - 1) columns.push(null);
    columns.push(round);
  }
  return columns;
}

// Return the rounds to draw: the end of every log, and as many rounds before each end as fit. null stands for omitted rounds.
function chooseColumns(lastRounds, maxColumns) {
  if (Math.max(0, ...lastRounds) <= maxColumns) return Array.from({ length: maxColumns }, (_, index) => index + 1);
  const ends = [...new Set(lastRounds)].filter((last) => last > 0).sort((a, b) => b - a);
  const chosen = new Set();
  for (let depth = 0; depth < maxColumns; depth++)
    for (const end of ends) {
      const round = end - depth;
      if (round > 0 && withGaps(new Set([...chosen, round])).length <= maxColumns) chosen.add(round);
    }
  return withGaps(chosen);
}

// Return the values of FIELDS for a node.
function listFields(id, snapshot) {
  const indexes = indexesOf(snapshot.leaders[0], id, snapshot);
  return [snapshot.nodes[id].votedFor, indexes?.match ?? null, indexes?.next ?? null];
}

const logs = {
  svg: $("logs"),
  drawnKey: "",
  width: 0,
  draw(snapshot) {
    const nodes = snapshot.members.map((id) => snapshot.nodes[id]);
    const style = getComputedStyle(this.svg);
    const scale = Number(style.getPropertyValue("--scale"));
    const maxRowHeight = Number(style.getPropertyValue("--row"));
    const width = this.svg.clientWidth / scale;
    const rowHeight = maxRowHeight / Math.max(1, (nodes.length / 6) ** 0.6); // rows shrink from seven nodes on
    const facts = nodes.map(({ process, last, terms }) => [process, last, terms]);
    const fields = snapshot.members.map((id) => listFields(id, snapshot));
    const key = JSON.stringify([
      width,
      rowHeight,
      snapshot.members,
      snapshot.leaders,
      snapshot.decided,
      snapshot.decidedTerms,
      facts,
      fields,
    ]);
    if (key === this.drawnKey) return;
    this.drawnKey = key;
    this.svg.replaceChildren();
    const height = Math.ceil(LOG_TOP + rowHeight * nodes.length);
    setAttributes(this.svg, { height: height * scale, viewBox: `0 0 ${width} ${height}` });
    const lastRounds = nodes.map(({ last }) => last ?? 0);
    const hasFields = nodes.some(({ followers }) => followers); // older versions do not log them
    const fieldWidth = hasFields ? Math.max(MIN_FIELD_WIDTH, String(Math.max(...lastRounds) + 1).length * DIGIT_WIDTH + 4) : 0;
    this.width = width - FIELDS.length * fieldWidth;
    const drawFields = (values, attributes, parent) =>
      values.forEach((value, index) => {
        const x = this.width + (index + 0.5) * fieldWidth;
        createShape("text", { ...attributes, "data-field": FIELDS[index], x }, parent, value ?? "–");
      });
    if (hasFields) drawFields(FIELDS, { class: "number", y: 8 }, this.svg);
    const columns = chooseColumns(lastRounds, Math.max(1, Math.floor((this.width - LOG_LEFT) / CELL_WIDTH)));
    if (nodes.some(({ last }) => last !== null)) this.drawNumbers(columns, Math.max(...lastRounds));
    snapshot.members.forEach((id, row) => {
      const y = LOG_TOP + row * rowHeight;
      const g = createShape(
        "g",
        { class: `row ${snapshot.nodes[id].process}`, "data-log": id, transform: `translate(0 ${y})` },
        this.svg,
      );
      g.setAttribute("font-size", Math.min(13, rowHeight * 0.75));
      this.drawRow(g, id, snapshot, columns, rowHeight);
      if (hasFields) drawFields(fields[row], { y: rowHeight / 2 - 1 }, g);
    });
  },
  // Draw as many round numbers as fit, starting from the right.
  drawNumbers(columns, highest) {
    let freeUntil = this.width + 5;
    for (let column = columns.length - 1; column >= 0; column--) {
      const round = columns[column];
      if (round === null || round > highest) continue;
      const halfWidth = String(round).length * 3.6;
      const x = Math.min(LOG_LEFT + (column + 0.5) * CELL_WIDTH - 1, this.width - halfWidth);
      if (x + halfWidth + 5 > freeUntil || x < halfWidth) continue;
      createShape("text", { class: "number", x, y: 8 }, this.svg, round);
      freeUntil = x - halfWidth;
    }
  },
  drawRow(g, id, snapshot, columns, height) {
    const node = snapshot.nodes[id];
    const y = height / 2 - 1;
    createShape("text", { class: snapshot.leaders.includes(id) ? "owner leads" : "owner", x: 9, y }, g, id);
    if (node.last === null) {
      createShape("text", { class: "unknown", x: LOG_LEFT, y }, g, "unknown");
      return;
    }
    columns.forEach((round, column) => {
      const x = LOG_LEFT + column * CELL_WIDTH;
      if (round === null) {
        if (node.last > columns[column - 1]) createShape("text", { class: "gap", x: x + CELL_WIDTH / 2 - 1, y }, g, "…");
        return;
      }
      if (round > node.last) return;
      const term = termAt(node.terms, round);
      const isDecided = round <= snapshot.decided && term !== null && term === termAt(snapshot.decidedTerms, round);
      const color = term === null ? "" : `term-${term % TERM_COLORS}`;
      const cell = createShape("g", { class: `cell ${color} ${isDecided ? "decided" : ""}`, "data-round": round }, g);
      const status = isDecided ? "decided" : "not known to be decided";
      createShape("title", {}, cell, `Round ${round} of node ${id}: term ${term ?? "unknown"}, ${status}`);
      createShape("rect", { x: x + 0.5, y: 0.5, width: CELL_WIDTH - 3, height: height - 3, rx: 3 }, cell);
      const text = createShape("text", { x: x + CELL_WIDTH / 2 - 1, y }, cell, term ?? "?");
      if (term > 99) text.setAttribute("font-size", 9);
    });
  },
};

// --- the legend ---
const drawCell = (classes) => (g) => {
  const cell = createShape("g", { class: `cell ${classes}` }, g);
  createShape("rect", { x: -12, y: -12, width: 24, height: 24, rx: 3 }, cell);
  createShape("text", { "font-size": 17 }, cell, "2");
};
const drawIcon = (kind) => (g) => MESSAGE_ICONS[kind](createShape("g", { class: classOfIcon(kind) }, g));
const drawLabeled = (fate) => (g) => {
  const icon = createShape("g", { class: `message ${fate}`, transform: "scale(.8)" }, g);
  MESSAGE_ICONS.message(icon, { label: "", fate });
};
const CUSTOM_LEGEND = [
  [(g) => createShape("circle", { class: "halo", r: 11, "stroke-width": 5 }, g), "in the critical section"],
  [drawLabeled("dropped"), "dropped by a fault"],
  [drawLabeled("held"), "held until the link is healed"],
  ...(data.live ? [] : [[drawIcon("send"), "a client's message"]]),
];
const RAFT_LEGEND = [
  [drawCell("term-2 decided"), "round of term 2, decided (committed)"],
  [drawCell("term-2"), "round that is not decided"],
  [drawIcon("leads"), "leader"],
  [(g) => createShape("path", { class: "timer", d: "M0-11A11 11 0 1 1-11 0" }, g), "election timer, running down"],
  [drawIcon("asks"), "request for a vote (RequestVote)"],
  [drawIcon("ballot"), "ballot (AppendEntries)"],
  [drawIcon("vote"), "vote: yes"],
  [drawIcon("grant"), "permission to write the file"],
  [drawIcon("send"), "a client's message"],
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
  const items = (data.isCustom ? CUSTOM_LEGEND : RAFT_LEGEND).map(([draw, text]) => {
    const icon = createShape("svg", { viewBox: "-16 -16 32 32", "aria-hidden": "true" });
    draw(icon);
    return createElement("li", [icon, text]);
  });
  const keys = KEYS.flatMap(([key, text]) => [createElement("span", [createElement("kbd", key), ` ${text}`]), " "]);
  legend.append(createElement("ul", items), createElement("p", keys, { class: "keys" }));
}
