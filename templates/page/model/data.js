// Decodes what Python sends into objects with named fields. No other module knows the position of a value in a row.
// The rows are built in votesync_cli/views/timeline. Times are in microseconds from the start of the run.

/**
 * What only a live page has.
 * @typedef {object} Live
 * @property {{ name: string, summary: string }[]} lessons
 * @property {boolean} isForeign whether the nodes are not votesync's own
 * @property {boolean} offersFaults false for a hand-written compose file, whose links votesync cannot disturb
 * @property {boolean} hasClients
 * @property {boolean} takesMessages
 * @property {number} cursor the number of the last update that the page contains
 * @property {number} openedAt when the server made the page, in Unix seconds
 * @property {{ heartbeatMs: number } | null} timing as configured
 */

/**
 * A message. `from` and `to` are the nodes of its lanes, or null for a client.
 * @typedef {object} Arrow
 * @property {string} kind
 * @property {number} lane
 * @property {number} toLane
 * @property {number | null} from
 * @property {number | null} to
 * @property {number} start after the start of its scene
 * @property {number} end
 * @property {number} term that an election's message is about
 * @property {boolean} isPreVote
 * @property {string} label of a custom node's message, or the reason why a vote is refused
 * @property {string} content of a custom node's message
 * @property {string} fate what a fault did to it, such as "dropped"
 * @property {string} fateText
 */

/**
 * The time in which a node has the permission to write.
 * @typedef {object} Hold
 * @property {number} lane
 * @property {number} node
 * @property {number} start after the start of its round
 * @property {number} end
 * @property {number} lastTurn
 * @property {number} attempt
 * @property {boolean} isExact whether its end is logged, and not estimated
 */

/**
 * A message in the file.
 * @typedef {object} Line
 * @property {number} number
 * @property {number} node
 * @property {string} session
 * @property {string} text
 * @property {number} writtenAt in an exchange: the time after its start
 * @property {number | null} fileRound in an exchange: the round of the file
 * @property {number} index in an exchange: how many messages of that round are before it
 * @property {string} timestamp as the file has it
 * @property {boolean} isMisplaced in an exchange: whether it belongs before the previous message
 */

/** @typedef {{ t: number, lane: number, kind: string, text: string }} LoggedEvent */
/** @typedef {{ t: number, text: string }} Repair */
/** @typedef {{ start: number, end: number, timeout: number }} Timer */
/** @typedef {{ firstRound: number, term: number }[]} Terms */
/** @typedef {Round | Moment} Scene */

/**
 * The time in which a node has a fault, or is down or paused.
 * @typedef {object} Band
 * @property {number} lane
 * @property {number} start
 * @property {number} end
 * @property {string} label
 * @property {string} text
 * @property {boolean} isProcessState
 */

/**
 * The time in which a fault was active.
 * @typedef {{ start: number, end: number, title: string }} FaultPeriod
 */

/**
 * @typedef {object} NodeFrame
 * @property {"running" | "paused" | "down" | "unknown"} process
 * @property {boolean} hasFinished it is down because it has done its work
 * @property {string | null} role
 * @property {boolean} isPreCandidate
 * @property {number | null} term
 * @property {number | null} leader
 * @property {number | null} votedFor
 * @property {number | null} timeout its election timeout
 * @property {number | null} timerStart since when that runs; null if heartbeats reset it
 * @property {Terms} terms
 * @property {Record<number, { next: number | null, match: number }> | null} followers those that do not keep up
 * @property {string} fault
 */

/**
 * The way of a leader's heartbeats to one node. `loss` is the share of them that faults drop.
 * @typedef {{ from: number, to: number, delayMs: number, loss: number }} HeartbeatRoute
 */

/**
 * A fault in the list. It has a `note` if all of its nodes are down.
 * @typedef {{ id: string, title: string, expires: number | null, note: string }} ActiveFault
 */
/** @typedef {{ nodes: number[], hasMajority: boolean | null, label: string }} Side */

/**
 * A link with the titles of its faults. `cutFrom` are the ends whose messages are cut off.
 * @typedef {{ cutFrom: number[], faults: string[] }} FaultyLink
 */

/**
 * The state of the cluster, except for the last round of each log.
 * @typedef {object} Frame
 * @property {Record<number, NodeFrame>} nodes
 * @property {number[]} members
 * @property {number[]} voters
 * @property {number[]} leaders the one with the highest term first
 * @property {number[]} held the nodes whose election timers are held
 * @property {Terms} decidedTerms
 * @property {Record<string, FaultyLink | undefined>} links by their names, such as "0-1"
 * @property {ActiveFault[]} faults
 * @property {Side[]} sides the largest first; none unless the network is split
 * @property {HeartbeatRoute[]} heartbeats
 * @property {boolean | null} hasMajority
 * @property {boolean} canDecide
 * @property {boolean} isDown
 * @property {string} summary
 * @property {string} caption
 * @property {string} headline the first sentence of the caption
 * @property {number[]} namedRounds the rounds that the caption names
 * @property {string} outlook
 */

/**
 * The result of `verify`.
 * @typedef {object} Verdict
 * @property {string} verdict
 * @property {string} text
 * @property {string} nextStep a sentence, followed by commands on indented lines
 * @property {string} before the last verdict, if it is out of date
 * @property {{ status: string, rule: string, text: string }[]} rules
 * @property {string} checkedAt the time of a stored verdict, in ISO 8601
 * @property {{ detail: string, lines: { label: string, text: string }[] }[]} quotes the lines that show each finding
 * @property {string[]} notes
 * @property {{ question: string, answer: string, evidence: string }[]} answers only for the user's nodes
 */

/** @typedef {Record<string, string[]>} LastLines what each node has printed last, by its name */
/** @typedef {ReturnType<typeof decodeUpdate>} Update */
/** @typedef {ReturnType<typeof decodeStates>} StateUpdate */

const ARROW_FIELDS = 5; // numbers per arrow in a flat list
const HOLD_FIELDS = 7;
const PROGRESS_FIELDS = 3;

const embedded = JSON.parse(document.getElementById("data")?.textContent ?? "");
/** @type {string[]} */
const arrowKinds = embedded.kinds;
/** @type {Record<string, { topic: string, severity: string } | undefined>} */
export const eventTypes = embedded.eventTypes;
/** @type {number[]} */
let nodeIds = [];

/**
 * Split a flat list into rows of `size` numbers.
 * @param {number[]} flat
 * @param {number} size
 */
function splitRows(flat, size) {
  return Array.from({ length: flat.length / size }, (_, index) => flat.slice(index * size, (index + 1) * size));
}

/**
 * @param {string} kind
 * @param {number} lane
 * @param {number} toLane
 * @param {number} start
 * @param {number} duration
 * @returns {Arrow}
 */
export function createArrow(kind, lane, toLane, start, duration) {
  const ends = { lane, toLane, from: nodeIds[lane] ?? null, to: nodeIds[toLane] ?? null };
  const texts = { label: "", content: "", fate: "", fateText: "" };
  return { kind, ...ends, start, end: start + duration, term: 0, isPreVote: false, ...texts };
}

/**
 * @param {any[]} row
 * @returns {Arrow}
 */
function decodeMomentArrow([kind, from, to, start, end, term, isPreVote, fate, label]) {
  return { ...createArrow(kind, nodeIds.indexOf(from), nodeIds.indexOf(to), start, end - start), term, isPreVote, fate, label };
}

/** @param {number[]} row */
function decodeArrow([kind, lane, toLane, start, duration]) {
  return createArrow(arrowKinds[kind], lane, toLane, start, duration);
}

/**
 * @param {any[]} row
 * @returns {Arrow}
 */
function decodePeerMessage([start, duration, lane, toLane, label, content, fate, fateText]) {
  return { ...createArrow("message", lane, toLane, start, duration), label, content, fate: fate ?? "", fateText };
}

/**
 * @param {number[]} row
 * @returns {Hold}
 */
function decodeHold([lane, start, duration, _turn, lastTurn, attempt, isExact]) {
  return { lane, node: nodeIds[lane], start, end: start + duration, lastTurn, attempt, isExact: Boolean(isExact) };
}

/**
 * @param {any[]} row
 * @returns {Line}
 */
export function decodeLine([number, node, session, text, timestamp, ...ofExchange]) {
  const [writtenAt = 0, fileRound = null, index = 0, isMisplaced = false] = ofExchange;
  return { number, node, session, text, writtenAt, fileRound, index, timestamp, isMisplaced };
}

/**
 * A round. For custom nodes it is an exchange instead: messages that follow each other closely.
 * Most rounds of a long run are never drawn in detail, so arrows, holds and events are decoded on first use.
 */
export class Round {
  kind = /** @type {const} */ ("round");
  /** @type {{ arrows: number[], holds: number[], events: any[][], messages: any[][] }} */
  #rows;
  /** @type {Arrow[] | undefined} */
  #arrows;
  /** @type {Hold[] | undefined} */
  #holds;
  /** @type {LoggedEvent[] | undefined} */
  #events;

  /** @param {any[]} row */
  constructor(row) {
    const [number, start, duration, state, leader, term, count, arrows, holds, events, lines, votes, bytes, messages] = row;
    /** @type {number} */
    this.number = number;
    /** @type {number} */
    this.start = start;
    /** @type {number} */
    this.end = start + duration;
    /** @type {string} */
    this.state = state;
    /** @type {number | null} */
    this.leader = leader;
    /** @type {number} */
    this.term = term;
    /** @type {number | null} */
    this.count = count;
    /** @type {Line[]} */
    this.lines = lines.map(decodeLine);
    /** @type {number[]} */
    this.votes = votes;
    /** @type {{ start: number, end: number } | null} */
    this.bytes = bytes && { start: bytes[0], end: bytes[1] };
    this.#rows = { arrows, holds, events, messages: messages ?? [] };
  }

  get arrows() {
    const { arrows, messages } = this.#rows;
    this.#arrows ??= [...splitRows(arrows, ARROW_FIELDS).map(decodeArrow), ...messages.map(decodePeerMessage)];
    return this.#arrows;
  }

  get holds() {
    this.#holds ??= splitRows(this.#rows.holds, HOLD_FIELDS).map(decodeHold);
    return this.#holds;
  }

  /** What the nodes logged about it, with times after its start. */
  get events() {
    this.#events ??= this.#rows.events.map(([t, lane, kind, text]) => ({ t, lane, kind, text }));
    return this.#events;
  }

  /** The lane of each hold. This is quick enough for thousands of rounds. */
  get writerLanes() {
    return this.#rows.holds.filter((_, index) => index % HOLD_FIELDS === 0);
  }

  get decisionTime() {
    return this.events.find(({ kind }) => kind === "decided")?.t;
  }
}

/**
 * Something that happened between the rounds, such as an election or a fault, or else a violation that `verify` found.
 * Moments never overlap. Their captions are part of the states; `text` is the last one.
 */
export class Moment {
  /** @type {Hold[]} */
  holds = [];
  rule = ""; // of a violation
  /** @type {number | null} */
  round = null;

  /** @param {any[]} row */
  constructor(row) {
    const [start, end, kind, nodes, term, text, arrows, wonAt] = row;
    this.key = JSON.stringify(row);
    /** @type {number} */
    this.start = start;
    /** @type {number} */
    this.end = end;
    /**
     * @type {"election" | "tie" | "down" | "paused" | "fault" | "up" | "heal" | "log" | "stuck" | "note" | "violation" | "quiet"}
     */
    this.kind = kind;
    /** @type {number[]} */
    this.nodes = nodes;
    this.lanes = this.nodes.map((node) => nodeIds.indexOf(node));
    /** @type {number} */
    this.term = term;
    /** @type {string} */
    this.text = text;
    /** @type {Arrow[]} */
    this.arrows = arrows.map(decodeMomentArrow);
    /** @type {number | undefined} */
    this.decisionTime = wonAt ?? undefined;
  }
}

/** @param {any[]} row */
function decodeViolation([rule, start, duration, round, text]) {
  const violation = new Moment([start, start + duration, "violation", [], 0, text, []]);
  violation.rule = rule;
  violation.round = round;
  return violation;
}

/**
 * @param {any[]} row
 * @returns {Band}
 */
function decodeBand([lane, start, duration, kind, text, _links, isOpen, label]) {
  const end = isOpen ? Infinity : start + duration;
  return { lane, start, end, label, text, isProcessState: kind === "down" || kind === "paused" };
}

/**
 * @param {Record<string, any[][]>} between
 * @returns {{ events: LoggedEvent[], bands: Band[], faults: FaultPeriod[], repairs: Repair[] }}
 */
function decodeBetweenRounds({ marks, bands, faults, repairs }) {
  return {
    events: marks.map(([t, lane, kind, _term, text]) => ({ t, lane, kind, text })),
    bands: bands.map(decodeBand),
    faults: faults.map(([start, end, title]) => ({ start, end: end ?? Infinity, title })),
    repairs: repairs.map(([t, text]) => ({ t, text })),
  };
}

/**
 * @param {number[][]} rows
 * @returns {Terms}
 */
function decodeTerms(rows) {
  return rows.map(([firstRound, term]) => ({ firstRound, term }));
}

/**
 * @param {any} node
 * @returns {NodeFrame}
 */
function decodeNode(node) {
  const indexes = Object.entries(node.followers ?? {}).map(([id, [next, match]]) => [id, { next, match }]);
  return { ...node, terms: decodeTerms(node.terms), followers: node.followers && Object.fromEntries(indexes) };
}

/**
 * The first frame of an update has all nodes, and later ones only those that changed.
 * @param {any[][]} rows
 */
function decodeFrames(rows) {
  /** @type {Record<number, NodeFrame>} */
  let nodes = {};
  return rows.map(([t, content]) => {
    nodes = { ...nodes };
    for (const [id, node] of Object.entries(content.nodes)) nodes[Number(id)] = decodeNode(node);
    /** @type {number[][]} */
    const routes = content.heartbeats;
    const heartbeats = routes.map(([from, to, delayMs, loss]) => ({ from, to, delayMs, loss }));
    /** @type {Frame} */
    const frame = { ...content, nodes, heartbeats, decidedTerms: decodeTerms(content.decidedTerms) };
    return { t: Number(t), frame };
  });
}

/**
 * Decode the history of the cluster from the time `since` on.
 * @param {{ since: number, frames: any[][], progress: number[], timers: number[][], moments: any[][] }} rows
 */
function decodeStates(rows) {
  return {
    since: rows.since,
    frames: decodeFrames(rows.frames),
    progress: splitRows(rows.progress, PROGRESS_FIELDS).map(([t, node, round]) => ({ t, node, round })),
    timers: rows.timers.map(([node, start, end, timeout]) => ({ node, start, end, timeout })),
    moments: rows.moments.map((row) => new Moment(row)),
  };
}

/**
 * Return the lanes of an update, unless it is older than one that had more of them.
 * @param {{ lanes?: string[], nodes: number, began: number }} content
 */
function decodeAxis({ lanes, nodes, began }) {
  if (!lanes || nodes < nodeIds.length) return null;
  nodeIds = lanes.slice(0, nodes).map((name) => Number(name.split(" ")[1]));
  return { lanes: lanes.map((name, lane) => data.services[nodeIds[lane]] ?? name), nodeIds, began };
}

/**
 * Decode data from the server, which may have any of these parts.
 * @param {any} content
 */
export function decodeUpdate(content) {
  const axis = decodeAxis(content); // first, since arrows need the node of each lane
  /** @type {any[][]} */
  const rows = content.rows ?? [];
  /** @type {any[][] | undefined} */
  const violations = content.violations;
  return {
    axis,
    rounds: rows.map((row) => new Round(row)),
    states: content.states ? decodeStates(content.states) : null,
    between: content.between ? decodeBetweenRounds(content.between) : null,
    violations: violations?.map(decodeViolation) ?? null,
    end: Number(content.end ?? 0),
  };
}

/**
 * @param {{
 *   verdict: string, text: string, nextStep?: string, before?: string, checkedAt?: string,
 *   rules: string[][], quotes?: [string, string[][]][], notes?: string[], answers?: string[][],
 * }} content
 * @returns {Verdict}
 */
export function decodeVerdict(content) {
  const { verdict, text, nextStep = "", before = "", checkedAt = "", rules, quotes = [], notes = [], answers = [] } = content;
  return {
    verdict,
    text,
    nextStep,
    before,
    rules: rules.map(([status, rule, detail]) => ({ status, rule, text: detail })),
    checkedAt,
    notes,
    quotes: quotes.map(([detail, lines]) => ({ detail, lines: lines.map(([label, line]) => ({ label, text: line })) })),
    answers: answers.map(([question, answer, evidence]) => ({ question, answer, evidence })),
  };
}

/**
 * Decode the address for guests, and its QR code as the path of an SVG.
 * @param {{ guests: string, code: [number, string] }} reply
 */
export function decodeInvitation({ guests, code: [size, path] }) {
  return { address: guests, size, path };
}

/**
 * @param {any} live
 * @returns {Live}
 */
function decodeLive(live) {
  /** @type {string[][]} */
  const lessons = live.lessons;
  return { ...live, lessons: lessons.map(([name, summary]) => ({ name, summary })) };
}

// What stays the same while the page is open.
export const data = {
  title: String(embedded.title),
  path: String(embedded.path ?? ""),
  /** @type {[number, string][]} */
  ownLines: embedded.ownLines ?? [], // the end of a recorded file in the user's own format
  /** @type {{ offset: number, line: Line }[]} the end of the file before the first round */
  earlier: (embedded.earlier ?? []).map((/** @type {[number, any[]]} */ [offset, row]) => ({ offset, line: decodeLine(row) })),
  /** @type {LastLines} */
  lastLines: embedded.lastLines ?? {},
  /** @type {string[]} */
  notes: embedded.notes,
  /** @type {Record<number, string | undefined>} */
  services: embedded.services ?? {}, // of the nodes whose numbers only votesync knows
  zero: Number(embedded.zero), // the time that is shown as 0 s
  isCustom: Boolean(embedded.isCustom), // the nodes log no votes
  live: embedded.live ? decodeLive(embedded.live) : null,
  verdict: embedded.proof ? decodeVerdict(embedded.proof) : null,
};

/** Return the run as far as the page itself contains it. */
export function decodeEmbeddedRun() {
  return decodeUpdate({ ...embedded, rows: embedded.rounds });
}
