// The nodes in a ring, and the messages between them as dots that travel along the links.
const SVG = $("ring").namespaceURI;
const shape = (name, attributes, parent, text) => {
  const made = set(document.createElementNS(SVG, name), attributes);
  if (text !== undefined) made.textContent = text;
  parent?.append(made);
  return made;
};
const CHECK = "M-5.5 0.5l4 4.5 7-9",
  CROSS = "M-4.5-4.5l9 9M4.5-4.5l-9 9",
  CROWN = "M-19 0l-4-18 12 8 11-15 11 15 12-8-4 18z";
const disc = (glyph) => (g) => {
  shape("circle", { r: 12.5 }, g);
  shape("path", { class: "glyph", d: glyph }, g);
};
// What travels, by its kind: its shapes, drawn around 0,0. A ballot is a sheet, a vote a tick, the permission a pen.
const TRAVELLERS = {
  ballot: (g) => {
    shape("rect", { x: -9, y: -11.5, width: 18, height: 23, rx: 3 }, g);
    shape("path", { class: "glyph", d: "M-4.5-4.5h9M-4.5 0.5h9M-4.5 5.5h5" }, g);
  },
  vote: disc(CHECK),
  refusal: disc(CROSS),
  grant: (g) => {
    const pen = shape("g", { transform: "rotate(40)" }, g);
    shape("rect", { x: -5, y: -16, width: 10, height: 21, rx: 2.5 }, pen);
    shape("path", { d: "M-5 7.500h10l-5 9z", stroke: "none" }, pen);
  },
  written: (g) => shape("circle", { r: 7 }, g),
  asks: disc("M-3.500-3.500a3.500 3.500 0 1 1 5 3.200c-1.500 .8-1.500 1.500-1.500 3M0 6.500v.2"),
  leads: (g) => shape("path", { d: CROWN, transform: "scale(.62) translate(0 8)" }, g),
  send: (g) => {
    shape("rect", { x: -11, y: -8, width: 22, height: 16, rx: 2.5 }, g);
    shape("path", { class: "glyph", d: "M-8-4.500l8 6 8-6" }, g);
  },
};
Object.assign(TRAVELLERS, { late: TRAVELLERS.vote, elects: TRAVELLERS.vote, pass: TRAVELLERS.grant, ack: TRAVELLERS.written });
const calm = matchMedia("(prefers-reduced-motion: reduce)");

const classOfTraveller = (kind) => (kind === "leads" ? "leads-message" : kind);
const PROCESS_LABELS = { down: "down", paused: "frozen", unknown: "unknown" };
const MAX_SIGNS = 6; // on links; with more faults, they would cover each other

function labelOf(id, look) {
  const node = look.nodes[id];
  if (node.process !== "running") return PROCESS_LABELS[node.process];
  if (node.role === "follower" && look.voters.length && !look.voters.includes(id)) return "joining";
  return node.role ?? (data.live?.isForeign ? "" : "unknown");
}

const ring = {
  svg: $("ring"),
  members: [],
  places: [], // by node
  nodes: new Map(),
  links: new Map(),
  dots: [],
  size: 46,
  build(members) {
    Object.assign(this, { members, nodes: new Map(), links: new Map(), dots: [] });
    this.svg.replaceChildren();
    const wires = shape("g", {}, this.svg);
    this.trails = shape("g", {}, this.svg);
    const bodies = shape("g", {}, this.svg);
    this.flight = shape("g", { class: "flight" }, this.svg);
    for (const a of members) for (const b of members) if (a < b) this.links.set(`${a}-${b}`, this.buildLink(a, b, wires));
    for (const id of members) this.nodes.set(id, this.buildNode(id, bodies));
    this.measure();
  },
  buildLink(a, b, parent) {
    const g = shape("g", { class: "link", "data-link": `${a}-${b}` }, parent);
    const wire = shape("line", { class: "wire" }, g);
    return { g, a, b, wire, touch: shape("line", { class: "touch" }, g), sign: shape("text", { class: "sign" }, g, "") };
  },
  buildNode(id, parent) {
    const g = shape("g", { class: "node", tabindex: 0, role: "button", "data-node": id }, parent);
    return {
      g,
      halo: shape("circle", { class: "halo" }, g),
      body: shape("circle", { class: "body" }, g),
      timer: shape("circle", { class: "timer", pathLength: 1, transform: "rotate(-90)" }, g),
      crown: shape("path", { class: "crown", d: CROWN }, g),
      id: shape("text", { class: "id" }, g, id),
      term: shape("text", { class: "term" }, g, ""),
      role: shape("text", { class: "role" }, g, ""),
      badge: shape("g", {}, g),
      letter: shape("g", { class: "send waiting" }, g),
      fault: shape("text", { class: "sign" }, g, ""),
      drawn: "",
    };
  },
  measure() {
    const width = this.svg.clientWidth || 800;
    const height = this.svg.clientHeight || 500;
    const count = this.members.length;
    this.svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
    const r = Math.max(9, Math.min(58, Math.min(width, height) * 0.1 * Math.min(1, 5 / count) ** 0.85));
    this.size = r;
    this.fontSize = Math.max(11, Math.min(17, r * 0.36));
    const left = Math.max(r * 1.2 + 4, this.fontSize * 3.1);
    const top = r * 1.5 + 8;
    const bottom = r + this.fontSize * 1.4 + 8;
    const angles = this.members.map((_, index) => (2 * Math.PI * index) / count - Math.PI / 2);
    const lowest = Math.max(0.5, ...angles.map(Math.sin));
    const up = Math.min((height - top - bottom) / (1 + lowest), width * 0.6);
    const across = Math.min(width / 2 - left, up * 1.45);
    const middle = (height + top - bottom + up * (1 - lowest)) / 2;
    this.places = [];
    this.members.forEach((id, index) => {
      const place = [width / 2 + across * Math.cos(angles[index]), middle + up * Math.sin(angles[index])];
      this.places[id] = count === 1 ? [width / 2, height / 2] : place;
    });
    for (const { a, b, wire, touch, sign } of this.links.values()) {
      const [[x1, y1], [x2, y2]] = [this.places[a], this.places[b]];
      set(wire, { x1, y1, x2, y2 });
      set(touch, { x1, y1, x2, y2 });
      set(sign, { x: (x1 + x2) / 2, y: (y1 + y2) / 2 + 6 });
    }
    for (const [id, node] of this.nodes) this.placeNode(node, id);
  },
  placeNode(node, id) {
    const r = this.size;
    const scale = Math.max(0.55, r / 48);
    node.g.setAttribute("transform", `translate(${this.places[id].join(" ")})`);
    set(node.body, { r });
    set(node.halo, { r: r * 1.14, "stroke-width": r * 0.14 });
    set(node.timer, { r: r * 1.13, "stroke-width": Math.max(3, r * 0.14) });
    set(node.crown, { transform: `translate(0 ${-r - 4}) scale(${r / 50})` });
    set(node.id, { y: r * 0.1, "font-size": r * 0.74 });
    set(node.term, { y: r * 0.58, "font-size": Math.max(9, r * 0.33) });
    set(node.role, { y: r * 1.1 + this.fontSize + 2, "font-size": this.fontSize });
    set(node.badge, { transform: `translate(${r * 0.8} ${-r * 0.72}) scale(${scale})` });
    set(node.letter, { transform: `translate(${-r * 0.82} ${-r * 0.72}) scale(${scale * 1.25})` });
    set(node.fault, { x: r * 0.95, y: r * 0.85 });
    node.drawn = "";
  },
  // --- one frame ---
  draw(scene, ms, look, isPresent) {
    if (look.members.join() !== this.members.join()) this.build(look.members);
    for (const [name, link] of this.links) this.drawLink(link, look.links[name], look);
    const waitingAt = isPresent ? messages.waiting.map(({ node }) => node) : [];
    for (const [id, node] of this.nodes) this.drawNode(node, id, look, waitingAt.includes(id));
    this.fly(look, scene, ms);
  },
  drawLink({ g, a, b, sign }, fault, look) {
    let condition = "";
    if (fault) condition = fault === "cut" ? "cut" : "slow";
    else if ([a, b].some((id) => look.nodes[id].process !== "running")) condition = "apart";
    if (acts.can && !g.hasAttribute("tabindex"))
      set(g, { tabindex: 0, role: "button", "aria-label": `Link between nodes ${a} and ${b}` });
    const classes = `link ${condition} ${acts.can ? "can" : ""}`;
    if (g.getAttribute("class") !== classes) g.setAttribute("class", classes);
    const text = condition === "cut" && Object.keys(look.links).length <= MAX_SIGNS && this.size > 30 ? "✕" : "";
    if (sign.textContent !== text) sign.textContent = text;
  },
  drawNode(node, id, look, hasWaitingMessage) {
    const { process, role, term, timer, fault } = look.nodes[id];
    node.timer.style.display = timer === null ? "none" : "";
    if (timer !== null) node.timer.setAttribute("stroke-dasharray", `${timer} 1`);
    const label = labelOf(id, look);
    const leads = look.leaders.includes(id);
    const writes = look.writer === id;
    let badge = look.refused.has(id) ? "refusal" : "";
    if (look.votes.has(id)) badge = "vote";
    const key = [process, role, term, label, leads, writes, badge, fault, hasWaitingMessage].join();
    if (key === node.drawn) return; // most frames change no node
    node.drawn = key;
    const classes = { off: process === "down", frozen: process === "paused", leading: leads, standing: label === "candidate" };
    for (const name in classes) node.g.classList.toggle(name, classes[name]);
    node.g.classList.toggle("silent", process === "unknown");
    node.g.setAttribute("aria-label", `Node ${id}, ${label || "running"}, term ${term ?? "unknown"}`);
    node.crown.style.display = leads ? "" : "none";
    node.halo.style.display = writes ? "" : "none";
    node.role.textContent = this.size < 13 ? "" : label;
    const word = this.size < 24 || term > 999 ? "t" : "term ";
    node.term.textContent = this.size < 13 || (term === null && data.live?.isForeign) ? "" : `${word}${term ?? "?"}`;
    node.fault.textContent = fault ? "⚡" : "";
    node.badge.replaceChildren();
    if (badge) TRAVELLERS[badge](shape("g", { class: badge }, node.badge));
    node.letter.replaceChildren();
    if (hasWaitingMessage) TRAVELLERS.send(node.letter);
  },
  fly(look, scene, ms) {
    const isShown = (id) => id === null || this.nodes.has(id);
    const flying = look.flying
      .filter(({ from, to }) => isShown(from) && isShown(to))
      .map((arrow) => ({ arrow, kind: arrow.kind, ...this.ends(arrow), share: (ms - arrow.a) / (arrow.b - arrow.a) }));
    if (look.coming !== null)
      for (const to of new Set(scene.lines.map(([, node]) => node).filter(isShown)))
        flying.push({ arrow: { kind: "send", from: null, to }, kind: "send", ...this.fromOutside(to), share: look.coming });
    while (this.dots.length < flying.length) {
      const g = shape("g", {}, this.flight);
      this.dots.push({ g, trail: shape("line", { class: "trail" }, this.trails), kind: "" });
    }
    this.dots.forEach((dot, i) => {
      const way = flying[i];
      dot.g.style.display = dot.trail.style.display = way ? "" : "none";
      if (!way) return;
      dot.arrow = way.arrow;
      if (dot.kind !== way.kind) {
        dot.kind = way.kind;
        dot.g.replaceChildren();
        shape("circle", { class: "target", r: 24 }, dot.g);
        TRAVELLERS[way.kind](dot.g);
        const name = classOfTraveller(way.kind);
        dot.g.setAttribute("class", name);
        dot.trail.setAttribute("class", `trail ${name}`);
      }
      const [[x, y], [u, v]] = [way.from, way.to],
        long = Math.hypot(u - x, v - y) || 1,
        eased = way.share * way.share * (3 - 2 * way.share);
      const far = way.gap + Math.max(0, long - 2 * way.gap) * (calm.matches ? 0.5 : eased),
        dx = (u - x) / long,
        dy = (v - y) / long;
      const at = (distance) => [(x + dx * distance).toFixed(1), (y + dy * distance).toFixed(1)],
        scale = Math.max(0.6, Math.min(1.1, this.size / 48)).toFixed(2),
        [[x1, y1], [x2, y2]] = [at(way.gap), at(calm.matches ? long - way.gap : far)];
      set(dot.g, { transform: `translate(${at(far).join(" ")}) scale(${scale})` });
      set(dot.trail, { x1, y1, x2, y2 });
    });
  },
  ends({ from, to }) {
    // clients are no nodes: their messages come from outside, and the answers go there
    if (from === null) return this.fromOutside(to);
    if (to === null) {
      const way = this.fromOutside(from);
      return { from: way.to, to: way.from, gap: 0 };
    }
    return { from: this.places[from], to: this.places[to], gap: this.size + 6 };
  },
  fromOutside(node) {
    const [x, y] = this.places[node] ?? [0, 0],
      [cx, cy] = [this.svg.clientWidth / 2, this.svg.clientHeight / 2],
      long = Math.hypot(x - cx, y - cy) || 1;
    const at = (far) => [x + ((x - cx) / long) * far, y + ((y - cy) / long) * far];
    return { from: at(this.size + 60), to: at(this.size * 0.8), gap: 0 };
  },
};
