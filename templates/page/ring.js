// The ring view: the nodes in a ring, and the messages between them as icons that travel along the links.
const CHECK = "M-5.5 0.5l4 4.5 7-9";
const CROSS = "M-4.5-4.5l9 9M4.5-4.5l-9 9";
const CROWN = "M-19 0l-4-18 12 8 11-15 11 15 12-8-4 18z";
const discIcon = (glyph) => (g) => {
  createShape("circle", { r: 12.5 }, g);
  createShape("path", { class: "glyph", d: glyph }, g);
};
// For each kind of message, a function that draws its icon around 0,0: a sheet for a ballot, a pen for the permission.
const MESSAGE_ICONS = {
  ballot: (g) => {
    createShape("rect", { x: -9, y: -11.5, width: 18, height: 23, rx: 3 }, g);
    createShape("path", { class: "glyph", d: "M-4.5-4.5h9M-4.5 0.5h9M-4.5 5.5h5" }, g);
  },
  vote: discIcon(CHECK),
  refusal: discIcon(CROSS),
  grant: (g) => {
    const pen = createShape("g", { transform: "rotate(40)" }, g);
    createShape("rect", { x: -5, y: -16, width: 10, height: 21, rx: 2.5 }, pen);
    createShape("path", { d: "M-5 7.500h10l-5 9z", stroke: "none" }, pen);
  },
  written: (g) => createShape("circle", { r: 7 }, g),
  asks: discIcon("M-3.500-3.500a3.500 3.500 0 1 1 5 3.200c-1.500 .8-1.500 1.500-1.500 3M0 6.500v.2"),
  leads: (g) => createShape("path", { d: CROWN, transform: "scale(.62) translate(0 8)" }, g),
  send: (g) => {
    createShape("rect", { x: -11, y: -8, width: 22, height: 16, rx: 2.5 }, g);
    createShape("path", { class: "glyph", d: "M-8-4.500l8 6 8-6" }, g);
  },
};
Object.assign(MESSAGE_ICONS, {
  message: (g, { label, fate }) => {
    const text = joinSentences(STOPPED_SYMBOLS[fate], label, fate === "duplicated" && "×2");
    const width = 16 + 9.5 * text.length;
    const attributes = { class: `term-${colorOfLabel(label)}`, x: -width / 2, y: -14, width, height: 28, rx: 14 };
    createShape("rect", attributes, g);
    createShape("text", { y: 6 }, g, text);
  },
  late: MESSAGE_ICONS.vote,
  elects: MESSAGE_ICONS.vote,
  pass: MESSAGE_ICONS.grant,
  ack: MESSAGE_ICONS.written,
});
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

const classOfIcon = (kind) => (kind === "leads" ? "leads-message" : kind);
const PROCESS_LABELS = { down: "down", paused: "frozen", unknown: "unknown" };
const MAX_CUT_SYMBOLS = 6; // with more faulty links, the symbols would cover each other

function nodeLabel(id, snapshot) {
  const node = snapshot.nodes[id];
  if (node.process !== "running") return PROCESS_LABELS[node.process];
  if (node.role === "follower" && snapshot.voters.length && !snapshot.voters.includes(id)) return "joining";
  if (data.isCustom) return snapshot.writers.includes(id) ? "critical section" : "";
  return node.role ?? (data.live?.isForeign ? "" : "unknown");
}

const ring = {
  svg: $("ring"),
  members: [],
  positions: [], // by node
  nodes: new Map(),
  links: new Map(),
  dots: [],
  radius: 46, // of a node
  build(members) {
    Object.assign(this, { members, nodes: new Map(), links: new Map(), dots: [] });
    this.svg.replaceChildren();
    const wires = createShape("g", {}, this.svg);
    this.trails = createShape("g", {}, this.svg);
    const bodies = createShape("g", {}, this.svg);
    this.flight = createShape("g", { class: "flight" }, this.svg);
    for (const a of members) {
      for (const b of members) {
        if (a < b) this.links.set(`${a}-${b}`, this.buildLink(a, b, wires));
      }
    }
    for (const id of members) this.nodes.set(id, this.buildNode(id, bodies));
    this.resize();
  },
  buildLink(a, b, parent) {
    const g = createShape("g", { class: "link", "data-link": `${a}-${b}` }, parent);
    const wire = createShape("line", { class: "wire" }, g);
    return {
      g,
      a,
      b,
      wire,
      hitArea: createShape("line", { class: "touch" }, g),
      symbol: createShape("text", { class: "sign" }, g, ""),
    };
  },
  buildNode(id, parent) {
    const g = createShape("g", { class: "node", tabindex: 0, role: "button", "data-node": id }, parent);
    return {
      g,
      halo: createShape("circle", { class: "halo" }, g),
      body: createShape("circle", { class: "body" }, g),
      timer: createShape("circle", { class: "timer", pathLength: 1, transform: "rotate(-90)" }, g),
      crown: createShape("path", { class: "crown", d: CROWN }, g),
      id: createShape("text", { class: "id" }, g, id),
      term: createShape("text", { class: "term" }, g, ""),
      role: createShape("text", { class: "role" }, g, ""),
      badge: createShape("g", {}, g),
      envelope: createShape("g", { class: "send waiting" }, g),
      fault: createShape("text", { class: "sign" }, g, ""),
      drawnKey: "",
    };
  },
  // Lay the nodes out on an ellipse that fills the available space.
  resize() {
    const width = this.svg.clientWidth || 800;
    const height = this.svg.clientHeight || 500;
    const count = this.members.length;
    this.svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
    const r = Math.max(9, Math.min(58, Math.min(width, height) * 0.1 * Math.min(1, 5 / count) ** 0.85));
    this.radius = r;
    this.fontSize = Math.max(11, Math.min(17, r * 0.36));
    const left = Math.max(r * 1.2 + 4, this.fontSize * 3.1);
    const top = r * 1.5 + 8;
    const bottom = r + this.fontSize * 1.4 + 8;
    const angles = this.members.map((_, index) => (2 * Math.PI * index) / count - Math.PI / 2);
    const lowest = Math.max(0.5, ...angles.map(Math.sin));
    const radiusY = Math.min((height - top - bottom) / (1 + lowest), width * 0.6);
    const radiusX = Math.min(width / 2 - left, radiusY * 1.45);
    const centerY = (height + top - bottom + radiusY * (1 - lowest)) / 2;
    this.positions = [];
    this.members.forEach((id, index) => {
      const position = [width / 2 + radiusX * Math.cos(angles[index]), centerY + radiusY * Math.sin(angles[index])];
      this.positions[id] = count === 1 ? [width / 2, height / 2] : position;
    });
    for (const { a, b, wire, hitArea, symbol } of this.links.values()) {
      const [x1, y1] = this.positions[a];
      const [x2, y2] = this.positions[b];
      setAttributes(wire, { x1, y1, x2, y2 });
      setAttributes(hitArea, { x1, y1, x2, y2 });
      setAttributes(symbol, { x: (x1 + x2) / 2, y: (y1 + y2) / 2 + 6 });
    }
    for (const [id, node] of this.nodes) this.layOutNode(node, id);
  },
  layOutNode(node, id) {
    const r = this.radius;
    const scale = Math.max(0.55, r / 48);
    node.g.setAttribute("transform", `translate(${this.positions[id].join(" ")})`);
    setAttributes(node.body, { r });
    setAttributes(node.halo, { r: r * 1.14, "stroke-width": r * 0.14 });
    setAttributes(node.timer, { r: r * 1.13, "stroke-width": Math.max(3, r * 0.14) });
    setAttributes(node.crown, { transform: `translate(0 ${-r - 4}) scale(${r / 50})` });
    setAttributes(node.id, { y: r * (data.isCustom ? 0.26 : 0.1), "font-size": r * 0.74 });
    setAttributes(node.term, { y: r * 0.58, "font-size": Math.max(9, r * 0.33) });
    setAttributes(node.role, { y: r * 1.1 + this.fontSize + 2, "font-size": this.fontSize });
    setAttributes(node.badge, { transform: `translate(${r * 0.8} ${-r * 0.72}) scale(${scale})` });
    setAttributes(node.envelope, { transform: `translate(${-r * 0.82} ${-r * 0.72}) scale(${scale * 1.25})` });
    setAttributes(node.fault, { x: r * 0.95, y: r * 0.85 });
    node.drawnKey = "";
  },
  // --- one frame ---
  draw(scene, ms, snapshot, isPresent) {
    if (snapshot.members.join() !== this.members.join()) this.build(snapshot.members);
    for (const [name, link] of this.links) this.drawLink(link, snapshot.links[name], snapshot);
    const waitingAt = isPresent ? messages.waiting.map(({ node }) => node) : [];
    for (const [id, node] of this.nodes) this.drawNode(node, id, snapshot, waitingAt.includes(id));
    this.drawMessages(snapshot, scene, ms);
  },
  drawLink({ g, a, b, symbol }, fault, snapshot) {
    let condition = "";
    if (fault) condition = fault === "cut" ? "cut" : "slow";
    else if ([a, b].some((id) => snapshot.nodes[id].process !== "running")) condition = "apart";
    if (server.isPresenter && !g.hasAttribute("tabindex"))
      setAttributes(g, { tabindex: 0, role: "button", "aria-label": `Link between nodes ${a} and ${b}` });
    const classes = `link ${condition} ${server.isPresenter ? "can" : ""}`;
    if (g.getAttribute("class") !== classes) g.setAttribute("class", classes);
    const hasRoomForSymbol = Object.keys(snapshot.links).length <= MAX_CUT_SYMBOLS && this.radius > 30;
    const text = condition === "cut" && hasRoomForSymbol ? "✕" : "";
    if (symbol.textContent !== text) symbol.textContent = text;
  },
  drawNode(node, id, snapshot, hasWaitingMessage) {
    const { process, role, term, timer, fault } = snapshot.nodes[id];
    node.timer.style.display = timer === null ? "none" : "";
    if (timer !== null) node.timer.setAttribute("stroke-dasharray", `${timer} 1`);
    const label = nodeLabel(id, snapshot);
    const leads = snapshot.leaders.includes(id);
    const writes = snapshot.writer === id || (data.isCustom && snapshot.writers.includes(id));
    let badge = snapshot.refused.has(id) ? "refusal" : "";
    if (snapshot.votes.has(id)) badge = "vote";
    const isHeld = snapshot.held.includes(id);
    const key = [process, role, term, label, leads, writes, badge, fault, isHeld, hasWaitingMessage].join();
    if (key === node.drawnKey) return; // most frames change no node
    node.drawnKey = key;
    const classes = { off: process === "down", frozen: process === "paused", leading: leads, standing: label === "candidate" };
    for (const name in classes) node.g.classList.toggle(name, classes[name]);
    node.g.classList.toggle("silent", process === "unknown");
    node.g.setAttribute("aria-label", `Node ${id}, ${label || "running"}${data.isCustom ? "" : `, term ${term ?? "unknown"}`}`);
    node.crown.style.display = leads ? "" : "none";
    node.halo.style.display = writes ? "" : "none";
    const isTiny = this.radius < 13;
    node.role.textContent = isTiny ? "" : label;
    const prefix = this.radius < 24 || term > 999 ? "t" : "term ";
    const hidesTerm = isTiny || data.isCustom || (term === null && data.live?.isForeign);
    node.term.textContent = hidesTerm ? "" : `${prefix}${term ?? "?"}`;
    node.fault.textContent = (fault ? "⚡" : "") + (isHeld ? "❚❚" : "");
    node.badge.replaceChildren();
    if (badge) MESSAGE_ICONS[badge](createShape("g", { class: badge }, node.badge));
    node.envelope.replaceChildren();
    if (hasWaitingMessage) MESSAGE_ICONS.send(node.envelope);
  },
  // Draw each message in flight as a dot. The elements are reused from frame to frame.
  drawMessages(snapshot, scene, ms) {
    const flights = this.listFlights(snapshot, scene, ms);
    while (this.dots.length < flights.length) {
      const g = createShape("g", {}, this.flight);
      this.dots.push({ g, trail: createShape("line", { class: "trail" }, this.trails), kind: "" });
    }
    this.dots.forEach((dot, index) => {
      const flight = flights[index];
      const display = flight ? "" : "none";
      dot.g.style.display = display;
      dot.trail.style.display = display;
      if (!flight) return;
      this.setDotArrow(dot, flight.arrow);
      this.moveDot(dot, this.findPath(flight.arrow), flight.progress, findCoveredPart(flight.arrow));
    });
  },
  // Return the arrows to draw, each with its progress from 0 to 1.
  listFlights(snapshot, scene, ms) {
    const isShown = (id) => id === null || this.nodes.has(id);
    const flights = snapshot.inFlight
      .filter(({ from, to }) => isShown(from) && isShown(to))
      .map((arrow) => ({ arrow, progress: (ms - arrow.startMs) / (arrow.endMs - arrow.startMs) }));
    if (snapshot.leadInProgress !== null) {
      const recipients = new Set(scene.lines.map(([, node]) => node).filter(isShown));
      for (const to of recipients) flights.push({ arrow: { kind: "send", from: null, to }, progress: snapshot.leadInProgress });
    }
    return flights;
  },
  setDotArrow(dot, arrow) {
    const looksSame = dot.kind === arrow.kind && dot.arrow.label === arrow.label && dot.arrow.fate === arrow.fate;
    dot.arrow = arrow;
    if (looksSame) return;
    dot.kind = arrow.kind;
    dot.g.replaceChildren();
    createShape("circle", { class: "target", r: 24 }, dot.g);
    MESSAGE_ICONS[arrow.kind](dot.g, arrow);
    const className = joinSentences(classOfIcon(arrow.kind), arrow.fate);
    dot.g.setAttribute("class", className);
    dot.trail.setAttribute("class", `trail ${className}`);
  },
  // With reduced motion, the dot stays in the middle and its trail covers the whole path.
  moveDot(dot, { from: [x1, y1], to: [x2, y2], gap }, progress, [first, last]) {
    const length = Math.hypot(x2 - x1, y2 - y1) || 1;
    const pointAt = (distance) => [
      (x1 + ((x2 - x1) / length) * distance).toFixed(1),
      (y1 + ((y2 - y1) / length) * distance).toFixed(1),
    ];
    const eased = reducedMotion.matches ? 0.5 : progress * progress * (3 - 2 * progress);
    const traveled = gap + Math.max(0, length - 2 * gap) * (first + (last - first) * eased);
    const scale = clamp(this.radius / 48, 0.6, 1.1).toFixed(2);
    setAttributes(dot.g, { transform: `translate(${pointAt(traveled).join(" ")}) scale(${scale})` });
    setEnds(dot.trail, pointAt(gap), pointAt(reducedMotion.matches ? length - gap : traveled));
  },
  // Return the ends of an arrow, and the gap to leave at both. Clients are not drawn, so their end is outside the ring.
  findPath({ from, to }) {
    if (from === null) return this.findPathFromOutside(to);
    if (to === null) {
      const inward = this.findPathFromOutside(from);
      return { from: inward.to, to: inward.from, gap: 0 };
    }
    return { from: this.positions[from], to: this.positions[to], gap: this.radius + 6 };
  },
  findPathFromOutside(node) {
    const [x, y] = this.positions[node] ?? [0, 0];
    const dx = x - this.svg.clientWidth / 2;
    const dy = y - this.svg.clientHeight / 2;
    const length = Math.hypot(dx, dy) || 1;
    const pointAt = (distance) => [x + (dx / length) * distance, y + (dy / length) * distance];
    return { from: pointAt(this.radius + 60), to: pointAt(this.radius * 0.8), gap: 0 };
  },
};
