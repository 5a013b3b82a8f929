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

const sentences = {
  round(round, look) {
    const majority = (run.nodes >> 1) + 1,
      of = number(run.nodes);
    if (round.leader === null && !round.arrows.length)
      return `${first(some(round.count ?? 0, "message"))} ${round.count === 1 ? "is" : "are"} in the file. How these nodes agree is their secret: they log no votes.`;
    if (look.stage === "before")
      return `${first(some(round.count ?? 0, "message"))} ${round.count === 1 ? "has" : "have"} come in. Node ${round.leader} collects them for round ${round.number}.`;
    if (look.isWritten) return `Round ${round.number} is in the file, for good.`;
    if (look.writer !== null)
      return look.again
        ? `Node ${look.writer} has the permission now: the writer before it was silent.`
        : `Only node ${look.writer} may write now.`;
    if (look.nextWriter) return `Only node ${look.nextWriter.node} may write now.`; // the permission is on its way there
    if (look.isDecided)
      return `${first(number(Math.max(majority, look.votes.size)))} of ${of} have it on disk: round ${round.number} is decided.`;
    if (look.votes.size > 1)
      return `${first(number(look.votes.size))} of ${of} have round ${round.number} on disk. ${first(number(majority))} are needed.`;
    return `Node ${round.leader ?? "?"} proposes round ${round.number} with ${some(round.count ?? 0, "message")}, and asks everybody for a vote.`;
  },
  election(moment, look) {
    const who = first(nodesText(moment.nodes)),
      needed = (run.nodes >> 1) + 1;
    if (!moment.isWon) return `${first(moment.text)}.`;
    if (look.isDecided) return `${who} has ${number(needed)} of ${number(run.nodes)} votes, and leads term ${moment.term}.`;
    return `${who} has heard of no leader for too long. It asks for votes in term ${moment.term}.`;
  },
  down: (moment) =>
    `Node ${moment.nodes[0]} is down. ${data.live?.isForeign ? "Do the others go on without it?" : moment.wasLeader ? "It was the leader, so nothing can be decided until there is another one." : "The others go on without it, as long as they are a majority."}`,
  heal: (moment, look) =>
    `${moment.text.includes("cut") && !look.links.size ? "The network is whole again" : first(moment.text)}.`,
  violation: (broken) => `A promise is broken: ${broken.text}.`,
};
const sentence = (scene, look) => (sentences[scene.kind] ?? ((moment) => `${first(moment.text)}.`))(scene, look);
