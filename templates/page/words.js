// What is happening, in one sentence.
const NUMBERS = ["no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve"];
const number = (n) => NUMBERS[n] ?? n.toLocaleString("en");
const first = (text) => text.charAt(0).toUpperCase() + text.slice(1);
const some = (n, what) => `${number(n)} ${what}${n === 1 ? "" : "s"}`;
const listed = (items) => (items.length > 1 ? `${items.slice(0, -1).join(", ")} and ${items.at(-1)}` : String(items[0] ?? ""));
const nodesText = (nodes) => `node${nodes.length > 1 ? "s" : ""} ${listed(nodes)}`;
const lasted = (us) => {
  // three digits, as the other views write it
  if (us < 1000) return `${Math.round(us)} µs`;
  const [value, unit] = us < 999500 ? [us / 1e3, "ms"] : [us / 1e6, "s"];
  return `${value.toFixed(value < 9.995 ? 2 : value < 99.95 ? 1 : 0)} ${unit}`;
};
const clockText = (us) => new Date((run.began + us / 1e6) * 1000).toLocaleTimeString("en-GB");

const shareOf = (count, look) =>
  look.voters.length >= count ? `${number(count)} of ${number(look.voters.length)}` : number(count);
const joinSentences = (...sentences) => sentences.filter(Boolean).join(" ");

function describeRound(round, look) {
  const messages = round.count === null ? "messages" : some(round.count, "message");
  const isSingle = round.count === 1;
  const hasNoVotes = round.leader === null && round.arrows.every(({ kind }) => kind === "send" || kind === "ack");
  if (hasNoVotes && look.writer !== null) return `Node ${look.writer} is in its critical section.`;
  if (hasNoVotes && !look.isWritten && round.holds.length) return "A client waits for its message to be written.";
  if (hasNoVotes)
    return `${first(messages)} ${isSingle ? "is" : "are"} in the file. How these nodes agree is their secret: they log no votes.`;
  if (!look.isProposed)
    return `${first(messages)} ${isSingle ? "has" : "have"} come in. Node ${round.leader} collects ${isSingle ? "it" : "them"} for round ${round.number}.`;
  if (look.isWritten && (look.isFinished || round.holds.length)) return `Round ${round.number} is in the file, for good.`;
  if (look.isRetry) return `Node ${look.writer} has the permission now: the writer before it was silent.`;
  if ((look.writer ?? look.nextWriter) !== null) return `Only node ${look.writer ?? look.nextWriter} may write now.`;
  if (look.isDecided && !round.votes.length) return `Round ${round.number} is decided.`;
  if (look.isDecided) return `${first(shareOf(round.votes.length, look))} have it on disk: round ${round.number} is decided.`;
  if (look.isFinished) return joinSentences(`Node ${round.leader} did not get round ${round.number} decided.`, look.outlook);
  if (look.votes.size > 1) return `The votes on round ${round.number} come in. It takes a majority.`;
  return `Node ${round.leader ?? "?"} proposes round ${round.number} with ${messages}, and asks everybody for a vote.`;
}

function describeElection(moment, look) {
  const isOver = moment.isWon ? look.isDecided || look.isFinished : look.isFinished;
  if (isOver) return joinSentences(moment.text, look.leaders.length > 1 ? look.outlook : "");
  const asks = moment.nodes.length > 1 ? "are candidates, and ask" : "is a candidate, and asks";
  return `${first(nodesText(moment.nodes))} ${asks} for votes in term ${moment.term}.`;
}

// The sentences about the state come with it; those about a scene are chosen by how far its film is.
function describeScene(scene, look) {
  if (scene.kind === "round") return describeRound(scene, look);
  if (scene.kind === "election" || scene.kind === "tie") return describeElection(scene, look);
  if (scene.kind === "violation") return `A promise is broken: ${scene.text}.`;
  if (scene.kind === "stuck" || scene.kind === "log") return scene.text;
  return joinSentences(scene.text, look.outlook);
}

// When everything has been played.
function describePresent(scene, look) {
  const waiting = messages.waiting.at(-1);
  if (waiting) {
    const isAtNode = waiting.node !== null;
    const hasNoLeader = isAtNode && look.nodes[waiting.node]?.leader === null && look.nodes[waiting.node].term !== null;
    const where = isAtNode ? `waits at node ${waiting.node}` : "is on its way";
    return joinSentences(
      `A message ${where}${hasNoLeader ? ", which knows no leader" : ""}.`,
      look.canDecide ? "" : look.outlook,
    );
  }
  if (scene.kind === "violation" || (!look.canDecide && !look.outlook)) return describeScene(scene, look);
  if (!look.canDecide || look.leaders.length > 1) return joinSentences(scene.text, look.outlook);
  if (look.outlook) return look.outlook;
  return `Nothing to vote on. ${acts.can ? "Write a message, or break something." : "Waiting for the next message."}`;
}

// What a message in flight carries, as lines for a tooltip.
function describeMessage(arrow, scene) {
  const name = (node) => (node === null ? "a client" : `node ${node}`);
  const way = `From ${name(arrow.from)} to ${name(arrow.to)}`;
  const round = scene.number === undefined ? "a round" : `round ${scene.number}`;
  const texts = (scene.lines ?? []).slice(0, 5).map(([, , , text]) => `“${text}”`);
  const logged = scene.marks?.find(([, lane, kind]) => lane === arrow.lane && kind === "vote")?.[3];
  const vote = [`Term ${scene.term}, ${round}`, logged && `The node ${logged}`];
  const permission = ["Permission to write", `The receiver may write its part of ${round} into the file`];
  const [title, ...lines] = {
    ballot: [
      "Ballot (AppendEntries)",
      `Term ${scene.term}, ${round}${scene.count ? `, ${some(scene.count, "message")}` : ""}`,
      ...texts,
    ],
    vote: ["Vote: yes (AppendEntries reply)", ...vote],
    late: ["Vote: yes, after the decision", ...vote],
    refusal: ["Vote: no", ...vote],
    grant: permission,
    pass: permission,
    written: ["Report to the leader", `${first(round)} is in the file`],
    asks: ["Request for a vote (RequestVote)", `The sender wants to lead term ${scene.term}`],
    elects: ["Vote in an election", `The sender's only vote in term ${scene.term}`],
    leads: ["First heartbeat (AppendEntries)", `The sender leads term ${scene.term}`],
    send: ["A client's message", ...texts],
    ack: ["Acknowledgement", `The message is decided and written, in ${round}`],
  }[arrow.kind];
  return [title, way, ...lines];
}
