// The run: its rounds, and what happened between them. Times are in microseconds from its start.
// A scene is anything that the player can show: a round, a moment or a violation.
const data = JSON.parse($("data").textContent);
const MAX_ROUNDS = 20000; // a page that stays open for days drops every second round of the older half
const ARROW_FIELDS = 5; // numbers per arrow in a flat list
const HOLD_FIELDS = 7;
const LINE_TIME = 4; // in a line of an exchange: when it was written
const LINE_ROUND = 5; // and its round in the file

// Split a flat list into rows of `size` items.
function splitRows(flat, size) {
  return Array.from({ length: flat.length / size }, (_, index) => flat.slice(index * size, (index + 1) * size));
}

// Return the index of the first item that starts after `t`. The items are sorted by `start`.
function indexAfter(items, t) {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (items[middle].start <= t) low = middle + 1;
    else high = middle;
  }
  return low;
}

// An arrow leads from lane to lane. `from` and `to` are the nodes of those lanes, or null for a client.
const parseArrow = ([kind, lane, toLane, start, duration]) => ({
  kind: data.kinds[kind],
  lane,
  toLane,
  from: run.nodeIds[lane] ?? null,
  to: run.nodeIds[toLane] ?? null,
  start,
  end: start + duration,
});
const parseArrows = (flat) => splitRows(flat, ARROW_FIELDS).map(parseArrow);

// A hold is the time in which a node has the permission to write. Its end is estimated unless it `isExact`.
const parseHold = ([lane, start, duration, turn, lastTurn, attempt, isExact]) => ({
  lane,
  node: run.nodeIds[lane],
  start,
  end: start + duration,
  turn,
  lastTurn,
  attempt,
  isExact,
});

// `events` are [time in the round, lane, kind, text], `lines` are [line, node, session, text], and `votes` are node ids.
// `bytes` is [start, end] in the file, or null. With `data.isCustom` it is an exchange (custom.js), whose lines have two more fields.
// Arrows and holds are parsed on first use, since most rounds of a long run are never drawn in detail.
class Round {
  constructor(row) {
    const [number, start, duration, state, leader, term, count, flatArrows, flatHolds, events, lines, votes, bytes] = row;
    this.peerMessages = row[13] ?? [];
    this.kind = "round";
    this.end = start + duration;
    Object.assign(this, { number, start, state, leader, term, count, flatArrows, flatHolds, events, lines, votes, bytes });
  }
  get arrows() {
    this.parsedArrows ??= [...parseArrows(this.flatArrows), ...this.peerMessages.map(parsePeerMessage)];
    return this.parsedArrows;
  }
  get holds() {
    this.parsedHolds ??= splitRows(this.flatHolds, HOLD_FIELDS).map(parseHold);
    return this.parsedHolds;
  }
  get decisionTime() {
    return this.events.find(([, , kind]) => kind === "decided")?.[0];
  }
}

// Something that happened between the rounds, such as an election or a fault. Moments never overlap. Their captions are part
// of the states; `text` is the last one.
class Moment {
  constructor(row) {
    const [start, end, kind, nodes, term, text, flatArrows] = row;
    Object.assign(this, { start, end, kind, nodes, term, text, key: JSON.stringify(row) });
    const laneOf = (node) => run.nodeIds.indexOf(node);
    this.arrows = splitRows(flatArrows, ARROW_FIELDS).map(([kind, from, to, ...times]) =>
      parseArrow([kind, laneOf(from), laneOf(to), ...times]),
    );
    this.holds = [];
    this.lanes = nodes.map(laneOf);
    this.isWon = kind === "election";
    this.decisionTime = this.arrows.find((arrow) => arrow.kind === "elects")?.end;
  }
}

const run = {
  nodeIds: [], // by lane
  lanes: [],
  began: 0, // in Unix seconds
  rounds: [],
  moments: [],
  events: [], // between the rounds
  bands: [],
  violations: [],
  scenes: [],
  end: 1,
  // Apply data from the server, which may have any of these parts.
  update({ rows = [], states: stateRows, between, violations, lanes, nodes, began, end }) {
    if (lanes && lanes.length >= this.lanes.length) {
      this.lanes = lanes;
      this.began = began;
      this.nodeIds = lanes.slice(0, nodes).map((name) => Number(name.split(" ")[1]));
    }
    if (stateRows) {
      states.add(stateRows);
      this.addMoments(stateRows);
    }
    this.addRounds(rows);
    if (between) this.setBetweenRounds(between);
    if (violations) this.setViolations(violations);
    this.scenes = [...this.rounds, ...this.moments, ...this.violations].sort((a, b) => a.start - b.start);
    this.end = Math.max(this.end, end ?? 0);
  },
  // Replace the moments from `since` on. The first of the rows may have begun earlier.
  addMoments({ since, moments: rows }) {
    const replaced = this.moments.splice(indexAfter(this.moments, Math.min(since, rows[0]?.[0] ?? since) - 1));
    for (const moment of rows.map((row) => new Moment(row))) {
      this.moments.push(replaced.find(({ key }) => key === moment.key) ?? moment);
    }
  },
  addRounds(rows) {
    for (const row of rows) {
      const round = new Round(row);
      const last = this.rounds.at(-1);
      if (!last || round.number > last.number) {
        this.rounds.push(round);
        continue;
      }
      // An older round has got more events, was sent again after the connection was lost, or was fetched for a message.
      const index = this.rounds.findLastIndex(({ number }) => number <= round.number);
      const known = this.rounds[index];
      if (known?.number !== round.number) {
        this.rounds.splice(index + 1, 0, round);
        continue;
      }
      if (known.lines.length > round.lines.length) round.lines = known.lines;
      if (round.events.length >= known.events.length) this.rounds[index] = round;
      else known.lines = round.lines;
    }
    if (this.rounds.length > MAX_ROUNDS) {
      this.rounds = this.rounds.filter((_, index) => index > MAX_ROUNDS / 2 || index % 2 === 1);
    }
  },
  setBetweenRounds({ marks: events, bands }) {
    this.events = events.map(([t, lane, kind, term, text]) => ({ t, lane, kind, term, text }));
    this.bands = bands.map(([lane, start, duration, kind, text, links, isOpen]) => ({
      lane,
      start,
      end: isOpen ? Infinity : start + duration,
      kind,
      text,
      links,
      isProcessState: kind === "down" || kind === "paused", // all other kinds are faults
    }));
    // A node that is down cannot log the end of a link fault, so the fault ends when the node goes down.
    for (const down of this.bands.filter((band) => band.kind === "down")) {
      for (const band of this.bands) {
        if (band.links.length && band.lane === down.lane && band.start < down.start) band.end = Math.min(band.end, down.start);
      }
    }
  },
  setViolations(rows) {
    this.violations = rows.map(([rule, start, duration, round, text]) => {
      const moment = new Moment([start, start + duration, "violation", [], undefined, text, []]);
      return Object.assign(moment, { rule, round });
    });
  },
  findRound(number) {
    return this.rounds.find((round) => round.number === number);
  },
  // Return the scene that shows a round of the file.
  findFileRound(number) {
    if (!data.isCustom) return this.findRound(number);
    return this.rounds.find(({ lines }) => lines.some((line) => line[LINE_ROUND] === number));
  },
  // Find a scene again after an update. Its kind may have changed, for instance from a tie to an election.
  findScene({ kind, start, number }) {
    if (number !== undefined && this.findRound(number)) return this.findRound(number);
    const candidates = this.scenes.filter((scene) => scene.start === start);
    return candidates.find((scene) => scene.kind === kind) ?? candidates[0] ?? this.sceneAt(start);
  },
  // Return the last time at which a scene is still the newest thing that has happened.
  lastTimeOf(scene) {
    return (this.moments[indexAfter(this.moments, scene.start)]?.start ?? Infinity) - 1;
  },
  sceneAt(t) {
    return this.scenes[Math.max(0, indexAfter(this.scenes, t) - 1)];
  },
};
