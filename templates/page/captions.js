// The captions and tooltips that describe what is happening.
const NUMBERS = ["no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve"];
const spellNumber = (count) => NUMBERS[count] ?? count.toLocaleString("en");
const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);
const countText = (count, noun) => `${spellNumber(count)} ${noun}${count === 1 ? "" : "s"}`;
const joinSentences = (...sentences) => sentences.filter(Boolean).join(" ");

// Format a time of the run. That of custom nodes is in seconds, as `votesync grade` prints it.
function formatClock(us) {
  if (data.isCustom && !data.live) return `${((us - data.zero) / 1e6).toFixed(6)} s`;
  return new Date((run.began + us / 1e6) * 1000).toLocaleTimeString("en-GB");
}

function withThreeDigits(value) {
  if (value < 9.995) return value.toFixed(2);
  if (value < 99.95) return value.toFixed(1);
  return value.toFixed(0);
}

// Format microseconds with three digits, as the command line does.
function formatDuration(us) {
  if (us < 1000) return `${Math.round(us)} µs`;
  if (us < 999500) return `${withThreeDigits(us / 1e3)} ms`;
  return `${withThreeDigits(us / 1e6)} s`;
}

// Return a share of the voters, such as "three of five".
function describeShare(count, snapshot) {
  if (snapshot.voters.length < count) return spellNumber(count);
  return `${spellNumber(count)} of ${spellNumber(snapshot.voters.length)}`;
}

const describeRoundSize = (round) => (round.count === null ? "messages" : countText(round.count, "message"));

function describeRound(round, snapshot) {
  if (data.isCustom) return describeExchange(round, snapshot);
  const size = describeRoundSize(round);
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
  if (snapshot.isFinished) return joinSentences(`Node ${round.leader} did not get a majority for ${name}.`, snapshot.outlook);
  if (snapshot.votes.size > 1) return `The votes on ${name} come in. It needs a majority.`;
  return `Node ${round.leader ?? "?"} proposes ${name} with ${size}, and asks everybody for a vote.`;
}

// Return the caption of a scene. That of a moment is part of the state, so it always fits the picture.
function describeScene(scene, snapshot) {
  if (scene.kind === "round") return describeRound(scene, snapshot);
  if (scene.kind === "violation") return `A promise is broken: ${scene.text}.`;
  if (scene.kind === "election") return joinSentences(snapshot.caption, snapshot.leaders.length > 1 ? snapshot.outlook : "");
  if (["tie", "stuck", "log"].includes(scene.kind)) return snapshot.caption;
  return joinSentences(snapshot.caption, snapshot.outlook);
}

// Return the caption of a live page that has played all scenes.
function describePresent(scene, snapshot) {
  const waiting = messages.waiting.at(-1);
  if (waiting) return joinSentences(describeWaitingMessage(waiting, snapshot), snapshot.canDecide ? "" : snapshot.outlook);
  if (data.isCustom && scene.kind === "round") return snapshot.outlook || QUIET_CAPTION;
  if (scene.kind === "violation" || (!snapshot.canDecide && !snapshot.outlook)) return describeScene(scene, snapshot);
  if (!snapshot.canDecide || snapshot.leaders.length > 1) return joinSentences(snapshot.caption, snapshot.outlook);
  if (snapshot.outlook) return snapshot.outlook;
  return `Nothing to vote on. ${server.isPresenter ? "Write a message, or break something." : "Waiting for the next message."}`;
}

function describeWaitingMessage(message, snapshot) {
  if (message.node === null) return "A message is on its way.";
  const node = snapshot.nodes[message.node];
  if (node?.leader === null && node.term !== null) return `A message waits at node ${message.node}, which knows no leader.`;
  return `A message waits at node ${message.node}.`;
}

// Return the lines of the tooltip for a message in flight.
function describeMessage(arrow, scene) {
  if (data.isCustom) return [describeArrow(arrow), arrow.content];
  const name = (node) => (node === null ? "a client" : `node ${node}`);
  const route = `From ${name(arrow.from)} to ${name(arrow.to)}`;
  const round = scene.number === undefined ? "a round" : `round ${scene.number}`;
  const texts = (scene.lines ?? []).slice(0, 5).map(([, , , text]) => `“${text}”`);
  const logged = scene.events?.find(([, lane, kind]) => lane === arrow.lane && kind === "vote")?.[3];
  const vote = [`Term ${scene.term}, ${round}`, logged && `The node ${logged}`];
  const permission = ["Permission to write", `The receiver may write its part of ${round} into the file`];
  const [title, ...lines] = {
    ballot: [
      "Ballot (AppendEntries)",
      `Term ${scene.term}, ${round}${scene.count ? `, ${countText(scene.count, "message")}` : ""}`,
      ...texts,
    ],
    vote: ["Vote: yes (AppendEntries reply)", ...vote],
    late: ["Vote: yes, after the decision", ...vote],
    refusal: ["Vote: no", ...vote],
    grant: permission,
    pass: permission,
    written: ["Report to the leader", `${capitalize(round)} is in the file`],
    asks: ["Request for a vote (RequestVote)", `The sender wants to lead term ${scene.term}`],
    elects: ["Vote in an election", `The sender's only vote in term ${scene.term}`],
    leads: ["First heartbeat (AppendEntries)", `The sender leads term ${scene.term}`],
    send: ["A client's message", ...texts],
    ack: ["Acknowledgement", `The message is decided and written, in ${round}`],
  }[arrow.kind];
  return [title, route, ...lines];
}
