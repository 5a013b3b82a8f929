// The run: its rounds, what happened between them, and what was true at any moment. Times are microseconds from its begin.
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
const arrowOf = ([kind, from, to, start, took]) => ({ kind: data.kinds[kind], from, to, start, end: start + took });
const holdOf = ([node, start, took, turn, upto, attempt, sure]) => ({
  node,
  start,
  end: start + took,
  turn,
  upto,
  attempt,
  sure,
});
const inFives = (flat) => rowsOf(flat, 5).map(arrowOf);

class Round {
  constructor([number, start, took, state, leader, term, count, arrows, holds, marks, lines]) {
    Object.assign(this, { kind: "round", number, start, end: start + took, state, leader, term, count, marks, lines });
    this.flat = arrows;
    this.flatHolds = holds;
  }
  get arrows() {
    return (this.unfolded ??= inFives(this.flat));
  }
  isOnDiskOf(node) {
    return (
      node === this.leader ||
      this.arrows.some((arrow) => arrow.from === node && ["vote", "late"].includes(arrow.kind)) ||
      this.marks.some(([, lane, , text]) => lane === node && text.startsWith("votes yes"))
    );
  }
  get holds() {
    return (this.unfoldedHolds ??= rowsOf(this.flatHolds, 7).map(holdOf));
  }
}

class Moment {
  constructor([start, took, kind, nodes, term, text, arrows]) {
    Object.assign(this, { start, end: start + took, kind, nodes, term, text, arrows: inFives(arrows), holds: [] });
    this.isWon = kind === "election" && text.includes("leads");
  }
}

const run = {
  nodes: data.nodes,
  lanes: data.lanes,
  began: data.began,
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
  take({ rows = [], between, violations, end }) {
    this.add(rows);
    if (between) this.happened(between);
    if (violations) this.broke(violations);
    this.scenes = [...this.rounds, ...this.moments, ...this.violations].sort((a, b) => a.start - b.start);
    this.end = Math.max(1, this.end, end ?? 0, ...this.scenes.slice(-50).map((scene) => scene.end));
  },
  // --- what was true at a time ---
  sceneAt(t) {
    return this.scenes[Math.max(0, after(this.scenes, t) - 1)];
  },
  roundBefore(t) {
    return this.rounds[after(this.rounds, t) - 1];
  },
  // A node's own term and the last round that it voted for. One that is cut off learns of neither.
  progress(node, t) {
    const place = after(this.rounds, t),
      round = this.rounds.slice(Math.max(0, place - 50), place).findLast((one) => one.isOnDiskOf(node));
    const mark = this.marks.findLast((one) => one.lane === node && one.t <= t);
    return { term: Math.max(round?.term ?? 0, mark?.term ?? 0), last: round?.number ?? 0 };
  },
  at(t) {
    const off = new Map(),
      links = new Map(),
      skewed = new Set();
    for (const band of this.bands) {
      if (band.start > t || band.end <= t) continue;
      if (band.isState) off.set(band.lane, band.kind);
      if (band.kind === "skew") skewed.add(band.lane);
      for (const [a, b] of band.links)
        links.set(a < b ? `${a}-${b}` : `${b}-${a}`, band.kind === "cut" || band.kind === "partition" ? "cut" : band.kind);
    }
    const elected = this.moments.findLast((moment) => moment.isWon && moment.end <= t),
      round = this.roundBefore(t);
    const isNewer = round && round.leader !== null && (!elected || round.term >= elected.term);
    const leader = isNewer ? round.leader : elected ? elected.nodes[0] : null;
    return { off, links, skewed, leader: off.has(leader) ? null : leader, term: isNewer ? round.term : (elected?.term ?? 0) };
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

run.take({ ...data, rows: data.rounds });
