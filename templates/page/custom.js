// What the page says about custom nodes that log no votes. Their "rounds" are exchanges: messages that follow each other closely.
const BURST_US = 20000; // equal messages of one node within this time leave together
const LEAD_UP_MESSAGES = 24;
const SILENCE_US = 1e6;
const QUIET_CAPTION = "The nodes are quiet.";
const STOPPED_SYMBOLS = { dropped: "✕", held: "‖" };
const LABEL_COLORS = [1, 3, 2, 6, 7, 0, 5, 4]; // those of the terms

const parsePeerMessage = ([start, duration, lane, toLane, label, content, fate, fateText]) => ({
  ...parseArrow([0, lane, toLane, start, duration]),
  kind: "message",
  label,
  content,
  fate,
  fateText,
});

// Return the number of the color of a label. Labels that begin with the same word have the same one.
const colorsByWord = new Map();
function colorOfLabel(label) {
  const word = /\p{L}*/u.exec(label)[0];
  if (!colorsByWord.has(word)) colorsByWord.set(word, LABEL_COLORS[colorsByWord.size % LABEL_COLORS.length]);
  return colorsByWord.get(word);
}

// Return the part of its way that a message covers, from 0 to 1. A fault stops it in the middle.
function findCoveredPart({ fate }) {
  if (fate in STOPPED_SYMBOLS) return [0, 0.5];
  return fate === "released" ? [0.5, 1] : [0, 1];
}

// Return the arrows to animate. A printed line is an arrow from a node to itself, which gives it time on the screen.
function listExchangeArrows(exchange) {
  const printed = exchange.events
    .filter(([, , kind]) => kind === "printed")
    .map(([start, lane, kind, text]) => ({ ...parseArrow([0, lane, lane, start, 0]), kind, text }));
  const arrows = [...exchange.arrows.map((arrow) => ({ ...arrow })), ...printed].sort((a, b) => a.start - b.start);
  const bursts = new Map(); // by node: the equal messages that it has sent since it last received one
  for (const arrow of arrows.filter(({ kind }) => kind === "message")) {
    let burst = bursts.get(arrow.from) ?? [];
    const isAlike = burst[0]?.label === arrow.label && arrow.start - burst[0].start < BURST_US;
    if (!isAlike || burst.some(({ to }) => to === arrow.to)) burst = [];
    burst.push(arrow);
    bursts.set(arrow.from, burst);
    bursts.delete(arrow.to);
    arrow.end = Math.max(arrow.end, arrow.start + 1);
    arrow.start = burst[0].start;
  }
  return arrows;
}

// Return the start and the end of the time that leads to a violation. If the nodes fell silent long before, it ends there.
function findLeadUp(violation) {
  const exchanges = run.rounds
    .slice(0, indexAfter(run.rounds, violation.start))
    .filter(({ peerMessages }) => peerMessages.length);
  const times = exchanges
    .slice(-LEAD_UP_MESSAGES)
    .flatMap(({ start, peerMessages }) => peerMessages.map(([offset]) => start + offset))
    .filter((t) => t <= violation.start)
    .slice(-LEAD_UP_MESSAGES);
  if (!times.length) return [0, violation.end];
  const isSilent = violation.start - times.at(-1) > SILENCE_US;
  return [times[0], isSilent ? times.at(-1) : violation.end];
}

const isHold = (step) => "node" in step;

function nameNodes(nodes) {
  if (nodes.length === 1) return `node ${nodes[0]}`;
  return `nodes ${nodes.slice(0, -1).join(", ")} and ${nodes.at(-1)}`;
}

// Return a sentence on a message, and on those among `others` that its sender sends along with it.
function describeArrow(arrow, others = [arrow]) {
  if (arrow.kind === "printed") return `Node ${arrow.from} prints “${arrow.text}”.`;
  if (arrow.kind === "send") return `${capitalize(run.lanes[arrow.lane])} sends a message to node ${arrow.to}.`;
  if (arrow.kind === "ack") return `Node ${arrow.from} answers ${run.lanes[arrow.toLane]}.`;
  const alike = others.filter(({ from, label, fate }) => from === arrow.from && label === arrow.label && fate === arrow.fate);
  const receivers = nameNodes([...new Set(alike.map(({ to }) => to))].sort((a, b) => a - b));
  if (arrow.fate === "released") return `“${arrow.label}” from node ${arrow.from} to ${receivers} is ${arrow.fateText}.`;
  return `Node ${arrow.from} sends “${arrow.label}” to ${receivers}${arrow.fate ? `: ${arrow.fateText}` : ""}.`;
}

function describeExchange(exchange, snapshot) {
  const { writers, started } = snapshot;
  if (writers.length > 1) return `${capitalize(nameNodes(writers))} are in the critical section at the same time.`;
  const inSection = writers.length ? `Node ${writers[0]} is in the critical section.` : "";
  const latest = started.at(-1);
  if (!latest) return exchange.count ? `The file gets ${countText(exchange.count, "more message")}.` : QUIET_CAPTION;
  if (isHold(latest) && !latest.isExact) return `Node ${latest.node} enters the critical section, and prints no LEAVE.`;
  if (isHold(latest)) return inSection || `Node ${latest.node} has left the critical section.`;
  const together = started.filter(({ startMs }) => startMs === latest.startMs);
  return joinSentences(inSection, describeArrow(latest, together));
}

// Show the content of a message in the panel for details.
function explainPeerMessage(arrow, exchange) {
  const paragraphs = [
    createElement("p", `${formatClock(exchange.start + arrow.start)}: ${describeArrow(arrow)}`),
    createElement("pre", arrow.content),
  ];
  openDetail(arrow.label, paragraphs, []);
}

// The list beside the ring: what has happened in the exchange so far.
const stepList = {
  drawn: [],
  draw(scene, steps) {
    if (steps.length === this.drawn.length && steps.at(-1) === this.drawn.at(-1)) return;
    this.drawn = steps;
    $("steps").replaceChildren(...steps.map((step) => this.createItem(step, scene)));
    $("steps").scrollTop = $("steps").scrollHeight;
  },
  createItem(step, scene) {
    if (isHold(step)) return createElement("li", `Node ${step.node} enters the critical section`, { class: "enters" });
    if (step.kind !== "message") return createElement("li", describeArrow(step));
    const content = [
      createElement("span", `${step.from} → ${step.to}`),
      createElement("b", step.label, { class: `term-${colorOfLabel(step.label)}` }),
      createElement("i", step.fateText || step.content),
    ];
    return createElement("li", [createButton(content, () => explainPeerMessage(step, scene))]);
  },
};
