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

const ring = {
  svg: $("ring"),
  places: [],
  nodes: [],
  links: new Map(),
  dots: [],
  size: 46,
  build() {
    this.svg.replaceChildren();
    this.wires = shape("g", {}, this.svg);
    this.trails = shape("g", {}, this.svg);
    this.seats = shape("g", {}, this.svg);
    this.flight = shape("g", { "pointer-events": "none" }, this.svg);
    for (let a = 0; a < run.nodes; a++)
      for (let b = a + 1; b < run.nodes; b++) {
        const g = shape("g", { class: "link", "data-link": `${a}-${b}` }, this.wires);
        this.links.set(`${a}-${b}`, {
          g,
          a,
          b,
          wire: shape("line", { class: "wire" }, g),
          touch: shape("line", { class: "touch" }, g),
          sign: shape("text", { class: "sign" }, g, ""),
        });
      }
    this.nodes = Array.from({ length: run.nodes }, (_, id) => {
      const g = shape("g", { class: "node", tabindex: 0, role: "button", "data-node": id }, this.seats);
      return {
        g,
        halo: shape("circle", { class: "halo" }, g),
        body: shape("circle", { class: "body" }, g),
        crown: shape("path", { class: "crown", d: CROWN }, g),
        id: shape("text", { class: "id" }, g, id),
        role: shape("text", { class: "role" }, g, ""),
        log: shape("g", { class: "log" }, g),
        badge: shape("g", {}, g),
        was: "",
      };
    });
    this.measure();
  },
  measure() {
    const width = this.svg.clientWidth || 800,
      height = this.svg.clientHeight || 500,
      n = run.nodes;
    this.svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
    const room = Math.min(width * 0.82, height);
    this.size = Math.max(13, Math.min(58, room * (n <= 5 ? 0.115 : 0.115 * (5 / n) ** 0.7)));
    const across = Math.min(width / 2 - this.size - 26, height * 0.68),
      up = height / 2 - this.size - 36;
    this.places = Array.from({ length: n }, (_, i) => {
      const angle = (2 * Math.PI * i) / n - Math.PI / 2;
      return n === 1 ? [width / 2, height / 2] : [width / 2 + across * Math.cos(angle), height / 2 + 8 + up * Math.sin(angle)];
    });
    for (const { a, b, wire, touch, sign } of this.links.values()) {
      const [[x1, y1], [x2, y2]] = [this.places[a], this.places[b]];
      set(wire, { x1, y1, x2, y2 });
      set(touch, { x1, y1, x2, y2 });
      set(sign, { x: x1 + (x2 - x1) * 0.42, y: y1 + (y2 - y1) * 0.42 + 6 });
    }
    const r = this.size;
    this.nodes.forEach((node, i) => {
      node.g.setAttribute("transform", `translate(${this.places[i].join(" ")})`);
      set(node.body, { r });
      set(node.halo, { r: r + 11 });
      set(node.crown, { transform: `translate(0 ${-r - 5}) scale(${Math.max(0.5, r / 50)})` });
      set(node.id, { y: r * (r < 28 ? 0.24 : 0.12), "font-size": r * 0.74 });
      set(node.role, { y: r + Math.max(14, r * 0.5), "font-size": Math.max(11, Math.min(15, r * 0.28)) });
      set(node.badge, { transform: `translate(${r * 0.76} ${-r * 0.76}) scale(${Math.max(0.6, r / 48)})` });
      node.was = "";
    });
  },
  // --- one frame ---
  draw(scene, film, ms, look) {
    for (const { g, a, b, sign } of this.links.values()) {
      const fault = look.links.get(`${a}-${b}`),
        name = fault === "cut" ? "cut" : fault ? "slow" : look.off.has(a) || look.off.has(b) ? "apart" : "";
      if (acts.can && !g.hasAttribute("tabindex"))
        set(g, { tabindex: 0, role: "button", "aria-label": `Link between nodes ${a} and ${b}` });
      const classes = `link ${name} ${acts.can ? "can" : ""}`;
      if (g.getAttribute("class") !== classes) {
        g.setAttribute("class", classes);
        sign.textContent = name === "cut" ? "✕" : name === "slow" && look.links.size <= 4 ? fault : "";
      }
    }
    this.nodes.forEach((node, id) => this.drawNode(node, id, scene, look));
    this.fly(look, scene, ms);
  },
  roleOf(id, scene, look) {
    if (look.off.has(id)) return look.off.get(id) === "down" ? "off" : "frozen";
    if (look.writer === id) return "writes";
    if (look.candidates.includes(id)) return "asks for votes";
    if (look.leader === id)
      return scene.kind === "round" && !look.isDecided && look.stage !== "before" ? "waits for votes" : "leads";
    const isCutOff = look.links.get([id, look.leader].sort((a, b) => a - b).join("-")) === "cut";
    if (isCutOff || (look.leader === null && !data.live?.isForeign)) return "waits for a leader";
    return look.skewed.has(id) ? "wrong clock" : "";
  },
  drawNode(node, id, scene, look) {
    const state = look.off.get(id),
      leads = look.leader === id,
      asks = look.candidates.includes(id),
      writes = look.writer === id;
    const { term, last } = look.nodes[id],
      role = this.roleOf(id, scene, look);
    const voted = look.votes.has(id) ? "vote" : look.refused.has(id) ? "refusal" : "",
      round = scene.kind === "round" ? scene.number : (run.roundBefore(scene.start)?.number ?? 0);
    const is = [state, leads, asks, writes, role, voted, last, round, term, scene.kind, look.isWritten].join();
    if (is === node.was) return; // most frames change no node
    node.was = is;
    const classes = { off: state === "down", frozen: state === "paused", leading: leads, standing: asks };
    for (const name in classes) node.g.classList.toggle(name, classes[name]);
    node.g.setAttribute("aria-label", `Node ${id}${role ? `, ${role}` : ""}, term ${term}`);
    node.crown.style.display = leads ? "" : "none";
    node.halo.style.display = writes ? "" : "none";
    const labels = this.size < 20 ? [] : [role, term && state !== "down" ? `term ${term}` : ""].filter(Boolean);
    const rows = this.svg.clientWidth < 600 ? labels : [labels.join(" · ")]; // one long row would run off a phone
    node.role.replaceChildren(...rows.map((text, row) => shape("tspan", { x: 0, dy: row ? "1.15em" : 0 }, null, text)));
    node.badge.replaceChildren();
    if (voted) TRAVELLERS[voted](shape("g", { class: voted }, node.badge));
    this.drawLog(node, round, last, scene.kind === "round" && !look.isWritten);
  },
  // The end of its log: a square a round, filled if the node has it on disk.
  drawLog(node, round, last, isUnderWay) {
    node.log.replaceChildren();
    if (this.size < 28 || (data.live?.isForeign && !last)) return;
    const many = 4,
      side = this.size * 0.17,
      step = side * 1.35,
      left = -(many * step - side * 0.35) / 2,
      top = this.size * 0.38;
    const end = run.rounds.findLastIndex((one) => one.number <= round) + 1;
    for (const [k, { number }] of run.rounds.slice(Math.max(0, end - many), end).entries()) {
      const state = number <= last ? (number === round && isUnderWay ? "has" : "done") : "";
      shape("rect", { x: left + k * step, y: top, width: side, height: side, rx: 2, class: state }, node.log);
    }
  },
  fly(look, scene, ms) {
    const flying = look.flying.map((arrow) => ({
      kind: arrow.kind,
      ...this.ends(arrow),
      share: (ms - arrow.a) / (arrow.b - arrow.a),
      gap: this.size + 6,
    }));
    if (look.coming !== null)
      for (const node of new Set(scene.lines.map(([, node]) => node)))
        flying.push({ kind: "send", ...this.fromOutside(node), share: look.coming, gap: 0 });
    while (this.dots.length < flying.length) {
      const g = shape("g", {}, this.flight);
      this.dots.push({ g, trail: shape("line", { class: "trail" }, this.trails), kind: "" });
    }
    this.dots.forEach((dot, i) => {
      const way = flying[i];
      dot.g.style.display = dot.trail.style.display = way ? "" : "none";
      if (!way) return;
      if (dot.kind !== way.kind) {
        dot.kind = way.kind;
        dot.g.replaceChildren();
        TRAVELLERS[way.kind](dot.g);
        const name = way.kind === "leads" ? "leads-message" : way.kind;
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
    if (from >= run.nodes) return this.fromOutside(to);
    if (to >= run.nodes) {
      const way = this.fromOutside(from);
      return { from: way.to, to: way.from };
    }
    return { from: this.places[from], to: this.places[to] };
  },
  fromOutside(node) {
    const [x, y] = this.places[node] ?? [0, 0],
      [cx, cy] = [this.svg.clientWidth / 2, this.svg.clientHeight / 2],
      long = Math.hypot(x - cx, y - cy) || 1;
    const at = (far) => [x + ((x - cx) / long) * far, y + ((y - cy) / long) * far];
    return { from: at(this.size + 60), to: at(this.size * 0.8) };
  },
};
