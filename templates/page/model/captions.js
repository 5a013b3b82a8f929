// The captions and tooltips that describe what is happening.

import { data } from "./data.js";
import { nameWriter } from "./exchanges.js";
import { run } from "./run.js";
import { indexesOf } from "./states.js";
import { capitalize, countText, joinWords, nameNodes, nameSubject, spellNumber } from "./words.js";

/** @import { Snapshot } from "./animation.js" */
/** @import { Arrow, Round, Scene } from "./data.js" */

const QUIET_CAPTION = "The nodes are quiet.";
/** @type {Record<string, string | undefined>} */
const FATE_TEXTS = {
  dropped: "It is lost: the link is cut, or the receiver is down",
  held: "Its arrival is not logged so far",
};
const PROCESS_LABELS = { down: "down", paused: "frozen", unknown: "unknown" };

/**
 * Return a share of the voters, such as "three of five".
 * @param {number} count
 * @param {Snapshot} snapshot
 */
function describeShare(count, snapshot) {
  if (snapshot.voters.length < count) return spellNumber(count);
  return `${spellNumber(count)} of ${spellNumber(snapshot.voters.length)}`;
}

/**
 * @param {Round} round
 * @param {Snapshot} snapshot
 */
function describeRound(round, snapshot) {
  if (data.isCustom) return describeExchange(round, snapshot);
  const size = round.count === null ? "messages" : countText(round.count, "message");
  const name = `round ${round.number}`;
  if (!snapshot.isProposed) {
    const have = round.count === 1 ? "has" : "have";
    const them = round.count === 1 ? "it" : "them";
    return `${capitalize(size)} ${have} come in. Node ${round.leader} collects ${them} for ${name}.`;
  }
  if (snapshot.isWritten && (snapshot.isFinished || round.holds.length)) return `${capitalize(name)} is written to the file.`;
  if (snapshot.isRetry) return `Node ${snapshot.writer} has the permission now: the previous writer did not respond.`;
  const writer = snapshot.writer ?? snapshot.nextWriter;
  if (writer !== null) return `Only node ${writer} may write now.`;
  if (snapshot.isDecided && !round.votes.length) return `${capitalize(name)} is decided.`;
  if (snapshot.isDecided)
    return `${capitalize(describeShare(round.votes.length, snapshot))} have it on disk: ${name} is decided.`;
  if (snapshot.isFinished) return joinWords(`Node ${round.leader} did not get a majority for ${name}.`, snapshot.outlook);
  if (snapshot.votes.size > 1) return `The votes on ${name} come in. It needs a majority.`;
  return `Node ${round.leader ?? "?"} proposes ${name} with ${size}, and asks everybody for a vote.`;
}

/**
 * Return the caption of a scene. That of a moment is part of the state, so it always fits the picture.
 * @param {Scene} scene
 * @param {Snapshot} snapshot
 */
export function describeScene(scene, snapshot) {
  if (scene.kind === "round") return describeRound(scene, snapshot);
  if (scene.kind === "quiet") return QUIET_CAPTION;
  if (scene.kind === "violation") return `A promise is broken: ${scene.text}.`;
  const hasSeveralLeaders = snapshot.leaders.length > 1;
  const standsAlone = ["stuck", "log", "tie"].includes(scene.kind) || (scene.kind === "election" && !hasSeveralLeaders);
  return standsAlone ? snapshot.caption : describeWithOutlook(snapshot);
}

/**
 * Return what happened last and what follows from it, in two sentences at most.
 * @param {Snapshot} snapshot
 */
function describeWithOutlook({ caption, headline, outlook }) {
  return outlook ? joinWords(headline, outlook) : caption;
}

/**
 * Return the caption of a live page that has played all scenes. `invitation` says what the viewer can do next.
 * @param {Scene} scene
 * @param {Snapshot} snapshot
 * @param {string} invitation
 */
export function describePresent(scene, snapshot, invitation) {
  if (data.isCustom && scene.kind === "round") {
    const { lastLine, outlook } = snapshot;
    return outlook || (lastLine ? `${nameWriter(lastLine)} wrote last, in round ${lastLine.fileRound}.` : QUIET_CAPTION);
  }
  if (scene.kind === "quiet") return QUIET_CAPTION;
  if (scene.kind === "violation" || (!snapshot.canDecide && !snapshot.outlook)) return describeScene(scene, snapshot);
  if (!snapshot.canDecide || snapshot.leaders.length > 1) return describeWithOutlook(snapshot);
  const asking = snapshot.members.find((id) => labelNode(id, snapshot) === "pre-candidate");
  if (asking !== undefined) return joinWords(`Node ${asking} is a pre-candidate: it hears no leader.`, snapshot.outlook);
  if (snapshot.outlook) return snapshot.outlook;
  if (snapshot.held.length) return `${describeHeldTimers(snapshot)} ${invitation}`;
  if (!data.live?.timing || snapshot.members.length < 2) return `Nothing to vote on. ${invitation}`;
  return `The heartbeats of node ${snapshot.leaders[0]} reset the election timers, so no election begins. ${invitation}`;
}

/** @param {Snapshot} snapshot */
function describeHeldTimers({ held, voters }) {
  if (voters.every((id) => held.includes(id))) return "The election timers are held, so no election begins by itself.";
  return `The election ${held.length > 1 ? "timers" : "timer"} of ${nameNodes(held)} ${held.length > 1 ? "are" : "is"} held.`;
}

/**
 * Return the first sentence that a new viewer reads.
 * @param {Snapshot} snapshot
 */
export function introduceCluster(snapshot) {
  const count = snapshot.voters.length;
  const nodes = capitalize(countText(count, "node"));
  return `${nodes} ${count === 1 ? "votes" : "vote"} on what goes into one file, and node ${snapshot.leaders[0]} leads the vote.`;
}

/**
 * Return the caption for a message from the page that waits at a node, or at any node if `id` is null.
 * @param {number | null} id
 * @param {Snapshot} snapshot
 */
export function describeWaitingMessage(id, snapshot) {
  const outlook = snapshot.canDecide ? "" : snapshot.outlook;
  if (id === null) return joinWords("A message is on its way.", outlook);
  const node = snapshot.nodes[id];
  const knowsNoLeader = node?.leader === null && node.term !== null;
  return joinWords(`A message waits at ${nameNodes([id])}${knowsNoLeader ? ", which knows no leader" : ""}.`, outlook);
}

/**
 * Return the word below a node in the ring.
 * @param {number} id
 * @param {Snapshot} snapshot
 */
export function labelNode(id, snapshot) {
  const node = snapshot.nodes[id];
  if (node.hasFinished) return "finished";
  if (node.process !== "running") return PROCESS_LABELS[node.process];
  if (node.role === "follower" && snapshot.voters.length && !snapshot.voters.includes(id)) return "joining";
  if (data.isCustom && snapshot.writers.includes(id)) return "critical section";
  if (data.isCustom) return snapshot.lastWriter === id ? "wrote last" : "";
  if (node.isPreCandidate) return "pre-candidate";
  return node.role ?? (data.live?.isForeign ? "" : "unknown");
}

/**
 * Return the lines of the tooltip for a node.
 * @param {number} id
 * @param {Snapshot} snapshot
 */
export function describeNode(id, snapshot) {
  const { term, leader, last, votedFor, fault } = snapshot.nodes[id];
  const indexes = indexesOf(leader, id, snapshot);
  return [
    `${nameSubject([id])}: ${labelNode(id, snapshot) || "running"}`,
    !data.isCustom && `Term ${term ?? "unknown"}, last round ${last ?? "unknown"}`,
    leader !== null && leader !== id && `Follows node ${leader}`,
    votedFor !== null && `Voted for node ${votedFor} in this term`,
    indexes && `At node ${leader}: match index ${indexes.match}, next index ${indexes.next}`,
    snapshot.held.includes(id) && "Its election timer is held",
    fault && `Fault: ${fault}`,
  ];
}

/**
 * Return a sentence on a message, and on those among `others` that its sender sends along with it.
 * @param {Arrow} arrow
 * @param {Arrow[]} [others]
 */
export function describeArrow(arrow, others = [arrow]) {
  if (arrow.kind === "printed") return `${nameSubject([arrow.from])} prints “${arrow.content}”.`;
  if (arrow.kind === "send") return `${capitalize(run.lanes[arrow.lane])} sends a message to ${nameNodes([arrow.to])}.`;
  if (arrow.kind === "ack") return `${nameSubject([arrow.from])} answers ${run.lanes[arrow.toLane]}.`;
  const alike = others.filter(({ from, label, fate }) => from === arrow.from && label === arrow.label && fate === arrow.fate);
  const receivers = nameNodes([...new Set(alike.map(({ to }) => to))].sort((a, b) => Number(a) - Number(b)));
  if (arrow.fate === "released")
    return `“${arrow.label}” from ${nameNodes([arrow.from])} to ${receivers} is ${arrow.fateText}.`;
  return `${nameSubject([arrow.from])} sends “${arrow.label}” to ${receivers}${arrow.fate ? `: ${arrow.fateText}` : ""}.`;
}

/**
 * @param {Round} exchange
 * @param {Snapshot} snapshot
 */
function describeExchange(exchange, snapshot) {
  const { writers, started } = snapshot;
  if (writers.length > 1) return `${nameSubject(writers)} are in the critical section at the same time.`;
  const inSection = writers.length ? `${nameSubject([writers[0]])} is in the critical section.` : "";
  const latest = started.at(-1);
  if (!latest) return exchange.count ? `The file gets ${countText(exchange.count, "more message")}.` : QUIET_CAPTION;
  if ("node" in latest && !latest.isExact)
    return `${nameSubject([latest.node])} enters the critical section, and prints no LEAVE.`;
  if ("node" in latest) return inSection || `${nameSubject([latest.node])} has left the critical section.`;
  const together = started.filter((step) => "kind" in step).filter(({ startMs }) => startMs === latest.startMs);
  return joinWords(inSection, describeArrow(latest, together));
}

/**
 * Return the lines of the tooltip for a message in flight.
 * @param {Arrow} arrow
 * @param {Scene} scene
 */
export function describeMessage(arrow, scene) {
  if (data.isCustom) return [describeArrow(arrow), arrow.content];
  const name = (/** @type {number | null} */ node) => (node === null ? "a client" : `node ${node}`);
  const route = `From ${name(arrow.from)} to ${name(arrow.to)}`;
  const { number, count, lines = [], events = [] } = scene.kind === "round" ? scene : {};
  const round = number === undefined ? "a round" : `round ${number}`;
  const texts = lines.slice(0, 5).map(({ text }) => `“${text}”`);
  const logged = events.find(({ lane, kind }) => lane === arrow.lane && kind === "vote")?.text;
  const vote = [`Term ${scene.term}, ${round}`, logged && `The node ${logged}`];
  const permission = ["Permission to write", `The receiver may write its part of ${round} into the file`];
  /** @type {Record<string, (string | undefined)[]>} */
  const linesByKind = {
    ballot: [
      "Ballot (AppendEntries)",
      `Term ${scene.term}, ${round}${count ? `, ${countText(count, "message")}` : ""}`,
      ...texts,
    ],
    vote: ["Vote: yes (AppendEntries reply)", ...vote],
    late: ["Vote: yes, after the decision", ...vote],
    refusal: ["Vote: no", ...vote],
    grant: permission,
    pass: permission,
    written: ["Report to the leader", `${capitalize(round)} is in the file`],
    asks: arrow.isPreVote
      ? ["Request for a PreVote", `The sender asks whether it could win term ${arrow.term}`]
      : ["Request for a vote (RequestVote)", `The sender wants to lead term ${arrow.term}`],
    elects: arrow.isPreVote
      ? ["PreVote: yes", `The sender would vote in term ${arrow.term}, but promises nothing`]
      : ["Vote in an election", `The sender's only vote in term ${arrow.term}`],
    denies: [`${arrow.isPreVote ? "PreVote" : "Vote"} refused for term ${arrow.term}`, arrow.label && `“${arrow.label}”`],
    leads: ["First heartbeat (AppendEntries)", `The sender leads term ${arrow.term}`],
    send: ["A client's message", ...texts],
    ack: ["Acknowledgement", `The message is decided and written, in ${round}`],
  };
  const [title, ...details] = linesByKind[arrow.kind];
  return [title, route, ...details, FATE_TEXTS[arrow.fate]];
}
