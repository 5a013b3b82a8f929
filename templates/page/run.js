// The run: its rounds, and what happened between them. Times are microseconds from its begin.
const $ = (id) => document.getElementById(id);
const set = (element, values) => {
  for (const key in values) element.setAttribute(key, values[key]);
  return element;
};
// An element with a text, or with a list of texts and elements.
const make = (name, content = [], attributes) => {
  const made = set(document.createElement(name), attributes);
  made.append(...[content].flat());
  return made;
};
const makeButton = (text, onclick, attributes) =>
  Object.assign(make("button", text, { type: "button", ...attributes }), { onclick });
// Give a canvas as many pixels as the screen has for it. Its pen counts in those of the page.
const fitted = (canvas) => {
  const ratio = devicePixelRatio || 1,
    { clientWidth: width, clientHeight: height } = canvas;
  Object.assign(canvas, { width: width * ratio, height: height * ratio });
  const pen = canvas.getContext("2d");
  pen.setTransform(ratio, 0, 0, ratio, 0, 0);
  return { width, height, pen };
};
const stroke = (pen, style, [x1, y1], [x2, y2]) => {
  Object.assign(pen, style).beginPath();
  pen.moveTo(x1, y1);
  pen.lineTo(x2, y2);
  pen.stroke();
};
const data = JSON.parse($("data").textContent);
const MOST_ROUNDS = 20000; // a page that stays open for days thins out its oldest rounds

const rowsOf = (flat, size) => Array.from({ length: flat.length / size }, (_, i) => flat.slice(i * size, (i + 1) * size));
// An arrow leads from lane to lane. `from` and `to` are the nodes of those lanes, or null for a client.
const arrowOf = ([kind, lane, toLane, start, took]) => ({
  kind: data.kinds[kind],
  lane,
  toLane,
  from: run.nodeIds[lane] ?? null,
  to: run.nodeIds[toLane] ?? null,
  start,
  end: start + took,
});
const holdOf = ([lane, start, took, turn, upto, attempt, sure]) => ({
  lane,
  node: run.nodeIds[lane],
  start,
  end: start + took,
  turn,
  upto,
  attempt,
  sure,
});
const inFives = (flat) => rowsOf(flat, 5).map(arrowOf);

class Round {
  constructor([number, start, took, state, leader, term, count, arrows, holds, marks, lines, votes]) {
    Object.assign(this, { kind: "round", number, start, end: start + took, state, leader, term, count, marks, lines, votes });
    this.flat = arrows;
    this.flatHolds = holds;
  }
  get arrows() {
    return (this.unfolded ??= inFives(this.flat));
  }
  get decisionTime() {
    return this.marks.find(([, , kind]) => kind === "decided")?.[0];
  }
  get holds() {
    return (this.unfoldedHolds ??= rowsOf(this.flatHolds, 7).map(holdOf));
  }
}

class Moment {
  constructor([start, took, kind, lanes, term, text, arrows]) {
    Object.assign(this, { start, end: start + took, kind, lanes, term, text, arrows: inFives(arrows), holds: [] });
    this.nodes = lanes.map((lane) => run.nodeIds[lane]);
    this.isWon = kind === "election";
    this.decisionTime = this.arrows.find((arrow) => arrow.kind === "elects")?.end;
  }
}

const run = {
  nodeIds: [], // by lane
  lanes: [],
  began: 0,
  rounds: [],
  moments: [],
  marks: [],
  bands: [],
  violations: [],
  scenes: [],
  end: 1,
  add(rows) {
    for (const row of rows) {
      const round = new Round(row),
        last = this.rounds.at(-1);
      if (!last || round.number > last.number) {
        this.rounds.push(round);
        continue;
      }
      // Sent again after the connection was lost, or fetched for a message that is followed.
      const place = this.rounds.findLastIndex((one) => one.number <= round.number),
        twin = this.rounds[place];
      if (twin?.number !== round.number) this.rounds.splice(place + 1, 0, round);
      else if (round.lines.length > twin.lines.length) twin.lines = round.lines;
    }
    if (this.rounds.length > MOST_ROUNDS) this.rounds = this.rounds.filter((_, place) => place > MOST_ROUNDS / 2 || place % 2);
  },
  happened({ moments, marks, bands }) {
    this.moments = moments.map((row) => new Moment(row));
    this.marks = marks.map(([t, lane, kind, term, text]) => ({ t, lane, kind, term, text }));
    this.bands = bands.map(([lane, start, took, kind, text, links, isOpen]) => ({
      lane,
      start,
      end: isOpen ? Infinity : start + took,
      kind,
      text,
      links,
      isState: kind === "down" || kind === "paused", // of a node; all other kinds are faults
    }));
    for (const down of this.bands.filter((band) => band.kind === "down"))
      // a dead node cannot log that a fault has ended
      for (const band of this.bands)
        if (band.links.length && band.lane === down.lane && band.start < down.start) band.end = Math.min(band.end, down.start);
  },
  broke(rows) {
    this.violations = rows.map(([rule, start, took, round, text]) =>
      Object.assign(new Moment([start, took, "violation", [], undefined, text, []]), { rule, round }),
    );
  },
  // Take what the server sends, which is any of these.
  take({ rows = [], states: stateRows, between, violations, lanes, nodes, began, end }) {
    if (lanes && lanes.length >= this.lanes.length) {
      const nodeIds = lanes.slice(0, nodes).map((name) => Number(name.split(" ")[1]));
      Object.assign(this, { lanes, began, nodeIds });
    }
    if (stateRows) states.add(stateRows);
    this.add(rows);
    if (between) this.happened(between);
    if (violations) this.broke(violations);
    this.scenes = [...this.rounds, ...this.moments, ...this.violations].sort((a, b) => a.start - b.start);
    this.end = Math.max(1, this.end, end ?? 0, ...this.scenes.slice(-50).map((scene) => scene.end));
  },
  // A moment may have become another kind since, for instance a tie an election.
  findScene({ kind, start }) {
    const candidates = this.scenes.filter((scene) => scene.start === start);
    return candidates.find((scene) => scene.kind === kind) ?? candidates[0] ?? this.sceneAt(start);
  },
  sceneAt(t) {
    return this.scenes[Math.max(0, after(this.scenes, t) - 1)];
  },
};
// The place of the first item that starts after `t`.
const after = (items, t) => {
  let a = 0,
    b = items.length;
  while (a < b) {
    const m = (a + b) >> 1;
    if (items[m].start <= t) a = m + 1;
    else b = m;
  }
  return a;
};
