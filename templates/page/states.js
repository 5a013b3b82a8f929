// The state of the cluster at any time. Python computes it from the vote logs; this file only looks it up.
// The globals that the scripts share are listed in dom.js.
const DECIDED = -1; // in place of a node: the last round that is known to be decided
const MAX_POINTS = 100000; // a page that stays open for days forgets the older half
const UNKNOWN_NODE = {
  process: "unknown",
  role: null,
  term: null,
  leader: null,
  votedFor: null,
  terms: [],
  followers: null,
  fault: "",
};
const UNKNOWN_STATE = {
  nodes: {},
  members: [],
  voters: [],
  leaders: [],
  held: [],
  decidedTerms: [],
  links: {},
  hasMajority: null,
  canDecide: false,
  isDown: false,
  summary: "",
  caption: "",
  outlook: "",
};

// A value that changes over time.
class TimeSeries {
  points = [];
  add(start, value) {
    const last = this.points.at(-1);
    if (last?.start >= start) this.dropFrom(start);
    this.points.push({ start, value });
    if (this.points.length > MAX_POINTS) this.points.splice(0, MAX_POINTS / 2);
  }
  dropFrom(t) {
    this.points.length = indexAfter(this.points, t - 1);
  }
  at(t) {
    return this.points[indexAfter(this.points, t) - 1]?.value;
  }
}

// Return the term of a round. `terms` has [first round, term] for each term in a log.
const termAt = (terms, round) => terms.findLast(([firstRound]) => firstRound <= round)?.[1] ?? null;

// Return a leader's { next, match } index for a follower, or null if they are unknown. The leader logs them only for the
// followers that do not keep up. The others have been sent the whole log, and have confirmed the decided rounds that they have.
function indexesOf(leaderId, followerId, snapshot) {
  const leader = snapshot.nodes[leaderId];
  if (!leader?.followers || leader.last === null || leaderId === followerId) return null;
  const { last } = snapshot.nodes[followerId];
  const [next, match] = leader.followers[followerId] ?? [null, last === null ? null : Math.min(last, snapshot.decided)];
  return match === null ? null : { next: next ?? leader.last + 1, match };
}

const states = {
  frames: new TimeSeries(), // the whole cluster, with its caption
  progress: new Map(), // node -> the last round of its log, over time
  timers: new Map(), // node -> its election timer, over time
  // Add an update, which replaces everything from `since` on. Its first frame has all nodes, and later frames only those that
  // changed. `progress` is a flat list of time, node, round, time, node, round, …; `timers` has one array for each timer.
  add({ since, frames, progress, timers }) {
    for (const series of [this.frames, ...this.progress.values(), ...this.timers.values()]) series.dropFrom(since);
    let nodes = {};
    for (const [t, frame] of frames) {
      nodes = { ...nodes, ...frame.nodes };
      this.frames.add(t, { ...frame, nodes });
    }
    for (const [t, node, round] of splitRows(progress, 3)) {
      if (!this.progress.has(node)) this.progress.set(node, new TimeSeries());
      this.progress.get(node).add(t, round);
    }
    for (const [node, start, end, timeout] of timers) {
      if (!this.timers.has(node)) this.timers.set(node, new TimeSeries());
      this.timers.get(node).add(start, { start, end, timeout });
    }
  },
  at(t) {
    const frame = this.frames.at(Math.max(0, t)) ?? UNKNOWN_STATE;
    const members = frame.members.length ? frame.members : run.nodeIds;
    const nodes = {};
    for (const id of members) {
      const node = frame.nodes[id] ?? UNKNOWN_NODE;
      nodes[id] = {
        ...node,
        last: this.roundAt(id, t),
        timer: node.process === "running" ? this.timeoutShareLeft(id, t) : null,
      };
    }
    return { ...frame, members, nodes, decided: this.roundAt(DECIDED, t) ?? 0 };
  },
  roundAt(node, t) {
    const round = this.progress.get(node)?.at(Math.max(0, t)) ?? -1;
    return round < 0 ? null : round;
  },
  // Return the share of its election timeout that a follower has left, or null while it hears its leader.
  timeoutShareLeft(node, t) {
    const timer = this.timers.get(node)?.at(t);
    if (!timer || t >= timer.end) return null;
    return Math.max(0, 1 - (t - timer.start) / timer.timeout);
  },
};

// Load the page's own data. This comes last, since `run.update` needs `states`.
run.update({ ...data, rows: data.rounds });
