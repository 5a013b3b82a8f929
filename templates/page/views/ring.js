// The ring view: the nodes in a ring, and the messages between them as icons that travel along the links.

import { messages } from "../control/messages.js";
import { player } from "../control/player.js";
import { server } from "../control/server.js";
import { labelNode } from "../model/captions.js";
import { createArrow, data } from "../model/data.js";
import { STOPPED_SYMBOLS } from "../model/exchanges.js";
import { clamp } from "../model/numbers.js";
import { states } from "../model/states.js";
import { joinWords } from "../model/words.js";
import { findRoleBox, measureOverlap } from "./boxes.js";
import { createShape, findElement, movePoint, setAttributes, setEnds, setText, setVisible } from "./dom.js";
import { CROWN, classOfMessage, drawChoice, drawCut, drawIcon } from "./icons.js";
import { sides } from "./sides.js";

/** @import { Marks } from "../control/lesson.js" */
/** @import { Picture } from "../control/player.js" */
/** @import { Snapshot } from "../model/animation.js" */
/** @import { Arrow, FaultyLink } from "../model/data.js" */
/** @import { Box } from "./boxes.js" */
/** @import { Point } from "./dom.js" */

/** @typedef {ReturnType<typeof buildNode>} NodeShapes */
/** @typedef {ReturnType<typeof buildLink>} LinkShapes */
/** @typedef {Pick<Arrow, "kind" | "from" | "to" | "label" | "fate"> & { progress: number, arrow?: Arrow }} Flight */
/** @typedef {{ g: SVGElement, trail: SVGElement, drawnKey: string, arrow?: Arrow }} Dot */

const MAX_ENVELOPE_DELAY_MS = 20000; // the messages that wait now are not drawn into an older picture
const MIN_TEXT_RADIUS = 13; // pixels; a smaller node has only its number
const MIN_NAME_SIZE = 13; // pixels
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

/**
 * @param {number} a
 * @param {number} b
 * @param {Element} parent
 */
function buildLink(a, b, parent) {
  const g = createShape("g", { class: "link", "data-link": `${a}-${b}` }, parent);
  const hitArea = createShape("line", { class: "touch" }, g);
  const wire = createShape("line", { class: "wire" }, g);
  return { g, a, b, wire, hitArea, symbol: createShape("g", {}, g), drawnKey: "" };
}

/**
 * @param {number} id
 * @param {Element} parent
 * @param {Element} signs the layer for what a node says, which is no part of its name and lies above the other nodes
 */
function buildNode(id, parent, signs) {
  const outside = createShape("g", {}, signs);
  const reason = createShape("g", { class: "reason" }, outside);
  const g = createShape("g", { class: "node", tabindex: 0, role: "button", "data-node": id }, parent);
  const shapes = {
    g,
    mark: createShape("circle", { class: "mark" }, g),
    halo: createShape("circle", { class: "halo" }, g),
    body: createShape("circle", { class: "body" }, g),
    timer: createShape("circle", { class: "timer", pathLength: 1, transform: "rotate(-90)" }, g),
    crown: createShape("path", { class: "crown", d: CROWN }, g),
    id: createShape("text", { class: "id" }, g),
    role: createShape("text", { class: "role" }, g),
    term: createShape("text", { class: "term" }, g),
    timeout: createShape("text", { class: "timeout" }, g),
    outside,
    badge: createShape("g", {}, outside),
    reason,
    reasonBox: createShape("rect", { rx: 8 }, reason),
    reasonText: createShape("text", {}, reason),
    envelope: createShape("g", { class: "waiting" }, g),
    fault: createShape("text", { class: "sign" }, outside),
    drawnKey: "",
  };
  for (const text of [shapes.id, shapes.role, shapes.term]) text.after(" "); // so that they are separate words
  drawIcon(shapes.envelope, "send");
  return shapes;
}

/**
 * Return `length` characters of a name. They include the first one in which it differs from the name that is most like it.
 * @param {string} name
 * @param {number} length
 */
function shortenName(name, length) {
  const others = Object.values(data.services).filter((other) => other !== name);
  const common = Math.max(0, ...others.map((other) => name.split("").findIndex((each, index) => each !== other?.[index])));
  if (common < length - 1) return `${name.slice(0, length - 1)}…`;
  if (common > name.length - length) return `…${name.slice(1 - length)}`;
  return `…${name.slice(common, common + length - 2)}…`;
}

/**
 * Return the text inside a node, and its font size.
 * @param {string} name
 * @param {number} radius
 */
function fitName(name, radius) {
  const width = 2.4 * radius; // the number of bold characters that fit, times their font size
  const maxLength = Math.max(3, Math.floor(width / MIN_NAME_SIZE));
  const text = name.length > maxLength ? shortenName(name, maxLength) : name;
  return { text, size: Math.min(radius * 0.74, width / text.length) };
}

/**
 * Return the messages and the heartbeats that are on their way.
 * @param {Picture} picture
 */
function listFlights({ scene, ms, snapshot, heartbeats }) {
  /** @type {Flight[]} */
  const flights = snapshot.inFlight.map((arrow) => {
    return { ...arrow, arrow, progress: (ms - arrow.startMs) / (arrow.endMs - arrow.startMs) };
  });
  for (const arrow of snapshot.stopped) flights.push({ ...arrow, arrow, progress: 1 });
  if (scene.kind === "round" && snapshot.leadInProgress !== null) {
    for (const to of new Set(scene.lines.map(({ node }) => node))) {
      const arrow = { ...createArrow("send", -1, -1, 0, 0), to };
      flights.push({ ...arrow, arrow, progress: snapshot.leadInProgress });
    }
  }
  for (const { from, to, progress, isLost } of heartbeats?.inFlight ?? []) {
    flights.push({ kind: "heartbeat", from, to, progress, label: "", fate: isLost ? "dropped" : "" });
  }
  return flights.filter(({ from, to }) => [from, to].every((id) => id === null || snapshot.members.includes(id)));
}

/**
 * Return whom a node has voted for, as long as that election is played or has no winner. Otherwise return null.
 * @param {number} id
 * @param {Picture} picture
 */
function findChoice(id, { animation, ms, snapshot }) {
  const { process, term, votedFor } = snapshot.nodes[id];
  const candidate = votedFor === null ? undefined : snapshot.nodes[votedFor];
  if (process !== "running" || candidate?.process !== "running" || candidate.term !== term) return null;
  const hasJustWon = candidate.role === "leader" && animation.decidedAt <= ms && ms < animation.length && animation.isElection;
  return hasJustWon || (candidate.role === "candidate" && !candidate.isPreCandidate) ? votedFor : null;
}

/**
 * Return the part of its way that a message covers, from 0 to 1. A fault stops it in the middle.
 * @param {string} fate
 */
function findCoveredPart(fate) {
  if (fate in STOPPED_SYMBOLS) return [0, 0.5];
  return fate === "released" ? [0.5, 1] : [0, 1];
}

export const ring = {
  svg: findElement("ring", SVGSVGElement),
  trails: createShape("g", {}),
  flight: createShape("g", { class: "flight" }),
  /** @type {number[]} */
  members: [],
  /**
   * By node.
   * @type {Point[]}
   */
  positions: [],
  /** @type {Map<number, NodeShapes>} */
  nodes: new Map(),
  /** @type {Map<string, LinkShapes>} */
  links: new Map(),
  /** @type {Dot[]} */
  dots: [],
  radius: 46, // of a node
  fontSize: 17,

  /** @param {number[]} members */
  build(members) {
    const wires = createShape("g", {});
    const bodies = createShape("g", {});
    const signs = createShape("g", { class: "signs" });
    this.svg.replaceChildren(sides.shades, wires, this.trails, sides.labels, bodies, this.flight, signs);
    this.members = members;
    this.nodes = new Map(members.map((id) => [id, buildNode(id, bodies, signs)]));
    this.links = new Map();
    for (const a of members) {
      for (const b of members) {
        if (a < b) this.links.set(`${a}-${b}`, buildLink(a, b, wires));
      }
    }
    this.resize();
  },

  /** Lay the nodes out on an ellipse that fills the available space. */
  resize() {
    const width = this.svg.clientWidth || 800;
    const height = this.svg.clientHeight || 500;
    const count = this.members.length;
    this.svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
    const r = Math.max(9, Math.min(58, Math.min(width, height) * 0.1 * Math.min(1, 5 / count) ** 0.85));
    this.radius = r;
    this.fontSize = Math.max(11, Math.min(17, r * 0.36));
    const left = Math.max(r * 1.4 + 2, this.fontSize * 3.8);
    const top = r * 1.5 + 8;
    const bottom = r * 1.1 + this.fontSize * 1.4 + 8;
    const angles = this.members.map((_, index) => (2 * Math.PI * index) / count - Math.PI / 2);
    const lowest = Math.max(0.5, ...angles.map(Math.sin));
    const radiusY = Math.min((height - top - bottom) / (1 + lowest), width * 0.6);
    const radiusX = Math.min(width / 2 - left, radiusY * 1.45);
    const centerY = (height + top - bottom + radiusY * (1 - lowest)) / 2;
    this.positions = [];
    this.members.forEach((id, index) => {
      /** @type {Point} */
      const position = [width / 2 + radiusX * Math.cos(angles[index]), centerY + radiusY * Math.sin(angles[index])];
      this.positions[id] = count === 1 ? [width / 2, height / 2] : position;
    });
    for (const link of this.links.values()) {
      for (const line of [link.wire, link.hitArea]) setEnds(line, this.positions[link.a], this.positions[link.b]);
      link.drawnKey = "";
    }
    for (const [id, node] of this.nodes) this.layOutNode(node, id);
  },

  /**
   * @param {NodeShapes} node
   * @param {number} id
   */
  layOutNode(node, id) {
    const r = this.radius;
    const scale = Math.max(0.55, r / 48);
    for (const g of [node.g, node.outside]) g.setAttribute("transform", `translate(${this.positions[id].join(" ")})`);
    setAttributes(node.body, { r });
    setAttributes(node.mark, { r: r * 1.36 });
    setAttributes(node.halo, { r: r * 1.14, "stroke-width": r * 0.14 });
    setAttributes(node.timer, { r: r * 1.13, "stroke-width": Math.max(3, r * 0.12) });
    setAttributes(node.crown, { transform: `translate(0 ${-r - 4}) scale(${r / 50})` });
    const termSize = Math.max(9, r * 0.33);
    const termY = Math.max(9, r * 0.62);
    const isAlone = data.isCustom || r < MIN_TEXT_RADIUS; // the number has no term below it
    const { text, size } = fitName(data.services[id] ?? String(id), r);
    setText(node.id, text);
    setAttributes(node.id, { y: isAlone ? size * 0.35 : termY - Math.max(termSize, r * 0.4), "font-size": size });
    setAttributes(node.term, { y: termY, "font-size": termSize });
    setAttributes(node.timeout, { y: r * -0.48, "font-size": r * 0.29 });
    setAttributes(node.role, { y: r * 1.15 + this.fontSize + 2, "font-size": this.fontSize });
    setAttributes(node.badge, { transform: `translate(${r * 0.95} ${-r * 0.72}) scale(${scale})` });
    setAttributes(node.envelope, { transform: `translate(${-r * 0.82} ${-r * 0.72}) scale(${scale * 1.25})` });
    setAttributes(node.fault, { x: r * 1.05, y: r * 0.85, "font-size": clamp(r * 0.38, 9, 18) });
    node.drawnKey = "";
  },

  /**
   * @param {Picture} picture
   * @param {Marks} marks
   */
  draw(picture, marks) {
    const { snapshot } = picture;
    if (snapshot.members.join() !== this.members.join()) this.build(snapshot.members);
    for (const [name, link] of this.links) this.drawLink(link, snapshot.links[name], snapshot, name === marks.link);
    this.drawReasons(picture, sides.draw(snapshot, this));
    const waitingAt =
      player.playing && picture.behindMs < MAX_ENVELOPE_DELAY_MS ? messages.waiting.map(({ node }) => node) : [];
    for (const [id, node] of this.nodes) {
      this.drawNode(node, id, picture);
      this.drawTimer(node, id, picture);
      setVisible(node.envelope, waitingAt.includes(id));
      node.g.classList.toggle("marked", marks.nodes.includes(id));
    }
    this.drawFlights(listFlights(picture));
  },

  /**
   * @param {LinkShapes} link
   * @param {FaultyLink | undefined} faulty
   * @param {Snapshot} snapshot
   * @param {boolean} isMarked
   */
  drawLink(link, faulty, snapshot, isMarked) {
    const { g, a, b, symbol } = link;
    const cutFrom = faulty?.cutFrom ?? [];
    let condition = "";
    if (cutFrom.length) condition = cutFrom.length === 1 ? "cut one-way" : "cut";
    else if ([a, b].some((id) => snapshot.nodes[id].process !== "running")) condition = "apart";
    else if (faulty) condition = "slow";
    const label = [`Link between nodes ${a} and ${b}`, ...(faulty?.faults ?? [])].join(", ");
    if (server.mayDisturbLinks) setAttributes(g, { tabindex: -1, role: "button", "aria-label": label });
    setAttributes(g, { class: joinWords("link", condition, server.mayDisturbLinks && "can", isMarked && "marked") });
    const key = `cut from ${cutFrom}`;
    if (key === link.drawnKey) return;
    link.drawnKey = key;
    symbol.replaceChildren();
    if (!cutFrom.length) return;
    const [from, to] = (cutFrom[0] === a ? [a, b] : [b, a]).map((id) => this.positions[id]);
    const degrees = (Math.atan2(to[1] - from[1], to[0] - from[0]) * 180) / Math.PI;
    const scale = clamp(this.radius / 44, 0.3, 1.2);
    setAttributes(symbol, { transform: `translate(${movePoint(from, to, 0.5).join(" ")}) rotate(${degrees}) scale(${scale})` });
    drawCut(symbol, cutFrom.length === 1);
  },

  /**
   * Draw a timer as the node logged it, or else one that heartbeats reset. In the present, no log tells how much is left.
   * @param {NodeShapes} node
   * @param {number} id
   * @param {Picture} picture
   */
  drawTimer({ timer }, id, { snapshot, heartbeats, isPresent }) {
    const logged = isPresent ? null : snapshot.nodes[id].timer;
    let left = logged ?? heartbeats?.timers.get(id);
    setVisible(timer, left !== undefined);
    if (left === undefined) return;
    if (logged === null && reducedMotion.matches) left = snapshot.nodes[id].timeout ?? left;
    timer.classList.toggle("heard", logged === null);
    setAttributes(timer, { "stroke-dasharray": `${(left / states.longestTimeout(snapshot)).toFixed(3)} 1` });
  },

  /**
   * @param {NodeShapes} node
   * @param {number} id
   * @param {Picture} picture
   */
  drawNode(node, id, picture) {
    const { snapshot } = picture;
    const { process, term, fault, timeout } = snapshot.nodes[id];
    const choice = findChoice(id, picture);
    const label = labelNode(id, snapshot);
    const leads = snapshot.leaders.includes(id);
    const writes = snapshot.writer === id || (data.isCustom && snapshot.writers.includes(id));
    let badge = snapshot.refused.has(id) ? "refusal" : "";
    if (snapshot.votes.has(id)) badge = "vote";
    const isHeld = snapshot.held.includes(id);
    const key = [process, term, label, leads, writes, badge, fault, isHeld, timeout, choice].join();
    if (key === node.drawnKey) return; // most frames change no node
    node.drawnKey = key;
    const classes = {
      off: process === "down",
      frozen: process === "paused",
      silent: process === "unknown",
      leading: leads,
      "last-writer": label === "wrote last",
      standing: label === "candidate",
      asking: label === "pre-candidate",
    };
    for (const [name, isSet] of Object.entries(classes)) node.g.classList.toggle(name, isSet);
    setVisible(node.crown, leads);
    setVisible(node.halo, writes);
    const isTiny = this.radius < MIN_TEXT_RADIUS;
    const wholeName = node.id.textContent === data.services[id] ? "" : (data.services[id] ?? "");
    node.role.textContent = (!isTiny && label) || wholeName;
    const prefix = this.radius < 24 || (term ?? 0) > 999 ? "t" : "term ";
    const hidesTerm = isTiny || data.isCustom || (term === null && data.live?.isForeign);
    node.term.textContent = hidesTerm ? "" : `${prefix}${term ?? "?"}`;
    const showsTimeout = timeout !== null && process === "running" && this.radius > 30;
    node.timeout.textContent = showsTimeout ? `${Math.round(timeout / 1000)} ms` : "";
    // The name repeats the visible words in their order, so that somebody who controls the page by voice can say them.
    const termText = node.term.textContent || (data.isCustom ? "" : `term ${term ?? "unknown"}`);
    const words = [data.services[id] ?? `Node ${id}`, label || "running", termText, node.timeout.textContent];
    node.g.setAttribute("aria-label", words.filter(Boolean).join(", "));
    node.fault.textContent = (fault ? "⚡" : "") + (isHeld ? "❚❚" : "");
    node.badge.replaceChildren();
    if (badge) drawIcon(node.badge, badge);
    else if (choice !== null) drawChoice(node.badge, choice);
  },

  /**
   * Show why each node has refused a vote. A reason that has no free place is left to the caption.
   * @param {Picture} picture
   * @param {Box[]} labelBoxes
   */
  drawReasons({ snapshot, isPresent }, labelBoxes) {
    const isShown = this.radius >= MIN_TEXT_RADIUS && !(isPresent && snapshot.canDecide);
    const taken = [...labelBoxes];
    for (const [id, { reason, reasonBox, reasonText, role }] of this.nodes) {
      const text = (isShown && snapshot.nodes[id].process === "running" && snapshot.reasons.get(id)) || "";
      const box = text ? this.placeReason(id, text, snapshot.leaders.includes(id), taken) : undefined;
      setVisible(reason, box);
      setText(reasonText, box ? text : "");
      setVisible(role, !box || !measureOverlap(box, findRoleBox(id, this)));
      if (!box) continue;
      taken.push(box);
      const [x, y] = [0, 1].map((axis) => box.center[axis] - this.positions[id][axis]);
      const [width, height] = box.size;
      setAttributes(reasonBox, { x: x - width / 2, y: y - height / 2, width, height });
      setAttributes(reasonText, { x, y: y + (this.fontSize + 1) * 0.35, "font-size": this.fontSize + 1 });
    }
  },

  /**
   * Return the box of a node's reason: above the node unless it has a crown, or else in place of its role, or beside it.
   * @param {number} id
   * @param {string} text
   * @param {boolean} leads
   * @param {Box[]} taken
   */
  placeReason(id, text, leads, taken) {
    const { radius, positions } = this;
    const fontSize = this.fontSize + 1;
    const width = fontSize * (0.58 * text.length + 1);
    const [x, y] = positions[id];
    const dx = radius * 1.2 + width / 2;
    const dy = radius * 1.1 + fontSize * 0.9;
    const offsets = [...(leads ? [] : [[0, -dy]]), [0, dy], [dx, 0], [-dx, 0]];
    /** @type {Box[]} */
    const boxes = offsets.map(([right, down]) => ({
      center: [clamp(x + right, width / 2 + 2, this.svg.clientWidth - width / 2 - 2), y + down],
      size: [width, fontSize * 1.5],
    }));
    /** @type {Box[]} */
    const bodies = this.members.map((member) => ({ center: positions[member], size: [1.6 * radius, 1.6 * radius] }));
    const roles = this.members.filter((other) => other !== id).map((other) => findRoleBox(other, this));
    return boxes.find((box) => [...taken, ...bodies, ...roles].every((other) => !measureOverlap(box, other)));
  },

  /**
   * Draw each message in flight as a dot. The elements are reused from frame to frame.
   * @param {Flight[]} flights
   */
  drawFlights(flights) {
    while (this.dots.length < flights.length) {
      this.dots.push({ g: createShape("g", {}, this.flight), trail: createShape("line", {}, this.trails), drawnKey: "" });
    }
    for (const { g, trail } of this.dots.splice(flights.length)) {
      g.remove();
      trail.remove();
    }
    flights.forEach((flight, index) => {
      this.styleDot(this.dots[index], flight);
      this.moveDot(this.dots[index], flight);
    });
  },

  /**
   * @param {Dot} dot
   * @param {Flight} flight
   */
  styleDot(dot, { kind, label, fate, arrow }) {
    dot.arrow = arrow;
    const key = [kind, label, fate, arrow?.isPreVote].join();
    if (key === dot.drawnKey) return;
    dot.drawnKey = key;
    dot.g.replaceChildren();
    dot.g.classList.toggle("pre-vote", Boolean(arrow?.isPreVote));
    if (arrow) createShape("circle", { class: "target", r: 24 }, dot.g);
    drawIcon(dot.g, kind, label, fate);
    dot.trail.setAttribute("class", `trail ${classOfMessage(kind, fate)}`);
  },

  /**
   * With reduced motion, the dot stays in the middle and its trail covers the whole path.
   * @param {Dot} dot
   * @param {Flight} flight
   */
  moveDot(dot, flight) {
    const { from, to, gap } = this.findPath(flight);
    const length = Math.hypot(to[0] - from[0], to[1] - from[1]) || 1;
    const pointAt = (/** @type {number} */ distance) => movePoint(from, to, distance / length);
    const { progress } = flight;
    const [first, last] = findCoveredPart(flight.fate);
    const eased = reducedMotion.matches ? 0.5 : progress * progress * (3 - 2 * progress);
    const traveled = gap + Math.max(0, length - 2 * gap) * (first + (last - first) * eased);
    const scale = clamp(this.radius / 44, 0.6, 1.2).toFixed(2);
    setAttributes(dot.g, { transform: `translate(${pointAt(traveled).join(" ")}) scale(${scale})` });
    setEnds(dot.trail, pointAt(gap), pointAt(reducedMotion.matches ? length - gap : traveled));
  },

  /**
   * Return the ends of a message's way, and the gap to leave at both. Clients are not drawn, so their end is outside the ring.
   * @param {Flight} flight
   */
  findPath({ from, to }) {
    if (from !== null && to !== null) return { from: this.positions[from], to: this.positions[to], gap: this.radius + 6 };
    const position = this.positions[from ?? to ?? this.members[0]];
    /** @type {Point} */
    const center = [this.svg.clientWidth / 2, this.svg.clientHeight / 2];
    const length = Math.hypot(position[0] - center[0], position[1] - center[1]) || 1;
    const inner = movePoint(position, center, (-this.radius * 0.8) / length);
    const outer = movePoint(position, center, -(this.radius + 60) / length);
    return from === null ? { from: outer, to: inner, gap: 0 } : { from: inner, to: outer, gap: 0 };
  },
};
