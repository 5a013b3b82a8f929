// One lane a node (and a client), time from left to right. From far away, how busy each node is; from near, every message.
const GROUPS = {
  ballots: ["ballot", "decided"],
  votes: ["vote", "late", "refusal"],
  permission: ["grant", "pass", "turn", "timeout"],
  reports: ["written", "repair", "restored"],
  elections: ["asks", "elects", "leads", "election", "voted", "leader", "follow", "step_down"],
  clients: ["send", "ack", "ok", "fail", "unknown"],
};
const byKind = (table) => Object.fromEntries(Object.entries(table).flatMap(([key, kinds]) => kinds.map((kind) => [kind, key])));
const groupOf = byKind(GROUPS);
const INKS = ["paper", "card", "ink", "soft", "line", "ballot", "vote", "pen", "fault", "gold", "bad", "off", "focus"];
const HUES = byKind({
  ballot: ["ballot", "decided"],
  vote: ["vote", "late"],
  pen: ["grant", "pass", "turn"],
  gold: ["asks", "elects", "leads", "election", "voted", "leader", "follow"],
  soft: ["written", "send", "ack", "ok"],
  bad: ["refusal", "timeout", "step_down", "fail", "unknown", "no_quorum"],
  fault: ["fault", "peer_down"],
});
const DASHES = { vote: [5, 3], late: [1.5, 3], refusal: [2, 2], written: [7, 3], elects: [5, 3], leads: [1.5, 3], ack: [5, 3] };
const NEAR = 160; // rounds that are drawn one by one
const LEFT = 78,
  TOP = 26,
  BOTTOM = 24;

const lanes = {
  canvas: $("view"),
  from: 0,
  to: 1,
  hidden: new Set(),
  ink: {},
  drawn: {},
  readInk() {
    const style = getComputedStyle(document.documentElement);
    for (const name of INKS) this.ink[name] = style.getPropertyValue(`--${name}`).trim();
  },
  size() {
    Object.assign(this, fitted(this.canvas));
  },
  x(t) {
    return LEFT + ((t - this.from) / (this.to - this.from)) * (this.width - LEFT - 12);
  },
  t(x) {
    return this.from + ((x - LEFT) / (this.width - LEFT - 12)) * (this.to - this.from);
  },
  get high() {
    return Math.max(18, (this.height - TOP - BOTTOM) / run.lanes.length);
  },
  y(lane) {
    return TOP + (lane + 0.5) * this.high;
  },
  show(from, to) {
    const span = Math.min(run.end, Math.max(20, to - from)),
      start = Math.max(0, Math.min(run.end - span, (from + to - span) / 2));
    this.follows = false;
    this.from = start;
    this.to = start + span;
    player.ask();
  },
  zoom(factor, x = (this.width + LEFT) / 2) {
    const t = this.t(x),
      from = t - (t - this.from) * factor;
    this.show(from, from + (this.to - this.from) * factor);
  },
  move(share) {
    const by = share * (this.to - this.from);
    this.show(this.from + by, this.to + by);
  },
  around(scene) {
    const pad = Math.max(600, (scene.end - scene.start) * 0.4);
    this.show(scene.start - pad, scene.end + pad);
    this.follows = true;
  },
  inWindow() {
    // rounds overlap a little, since the next one is voted on while one is written
    const stop = after(run.rounds, this.to),
      visible = [];
    for (let i = stop - 1, quiet = 0; i >= 0 && quiet < 20; i--)
      run.rounds[i].end >= this.from ? (visible.push(run.rounds[i]), (quiet = 0)) : quiet++;
    return visible.reverse();
  },
  box(color, opacity, ...place) {
    Object.assign(this.pen, { fillStyle: color, globalAlpha: opacity }).fillRect(...place);
    this.pen.globalAlpha = 1;
  },
  label(color, align, text, x, y) {
    Object.assign(this.pen, { fillStyle: color, textAlign: align }).fillText(text, x, y);
  },
  draw(scene, t) {
    const { pen, ink, width, height } = this,
      rounds = this.inWindow();
    pen.clearRect(0, 0, width, height);
    pen.font = "12px system-ui, sans-serif";
    pen.textBaseline = "middle";
    this.drawn = { rounds: rounds.length, arrows: 0 };
    this.ruler();
    this.bands();
    this.violations();
    for (const lane of run.lanes.keys())
      stroke(pen, { strokeStyle: ink.line, lineWidth: 1.5 }, [LEFT, this.y(lane)], [width, this.y(lane)]);
    const isNear =
      rounds.length <= 12 || (rounds.length <= NEAR && rounds.some((round) => this.x(round.end) - this.x(round.start) > 6));
    if (!isNear) this.busy(rounds);
    else for (const round of rounds) this.round(round, round === scene);
    for (const moment of run.moments) if (moment.end >= this.from && moment.start <= this.to) this.moment(moment, isNear);
    this.box(ink.paper, 1, 0, TOP - 8, LEFT - 6, height - TOP);
    run.lanes.forEach((name, lane) => this.label(ink.ink, "left", name, 4, this.y(lane)));
    const x = this.x(t);
    if (x >= LEFT) this.box(ink.ink, 0.6, x - 1, TOP - 8, 2, height - TOP - BOTTOM + 12);
  },
  ruler() {
    const least = (this.to - this.from) / Math.max(2, (this.width - LEFT) / 110);
    const step = [1, 2, 5, 10].map((factor) => factor * 10 ** Math.floor(Math.log10(least))).find((one) => one >= least);
    for (let t = Math.ceil(this.from / step) * step; t <= this.to; t += step) {
      const text = step >= 1e6 ? `${t / 1e6} s` : step >= 1000 ? `${(t / 1e6).toFixed(3)} s` : `${(t / 1e3).toFixed(2)} ms`;
      this.label(this.ink.soft, "center", text, this.x(t), 9);
    }
  },
  bands() {
    // a partition is one thing: its name stands once, however many nodes report it
    const { pen, ink } = this,
      named = [];
    for (const { lane, start, end, kind, text, isState } of run.bands) {
      if (start > this.to || end < this.from) continue;
      const a = Math.max(LEFT, this.x(start)),
        b = Math.min(this.width, this.x(Math.min(end, run.end))),
        half = this.high * 0.4;
      this.box(isState ? ink.off : ink.fault, isState ? 0.35 : 0.13, a, this.y(lane) - half, Math.max(2, b - a), 2 * half);
      const label = isState ? kind : text;
      if (b - a > 50 && (isState || !named.some((one) => one.kind === kind && Math.abs(one.start - start) < 1e6))) {
        named.push({ kind, start });
        pen.save();
        pen.beginPath();
        pen.rect(a, this.y(lane) - half, b - a, 2 * half);
        pen.clip();
        this.label(ink.ink, "left", label, a + 6, this.y(lane) - half + 8);
        pen.restore();
      }
    }
  },
  violations() {
    const { pen, ink } = this;
    run.violations.forEach(({ rule, start, end }, place) => {
      if (start > this.to || end < this.from) return;
      const a = this.x(start),
        b = Math.max(a + 4, this.x(end));
      this.box(ink.bad, 0.18, a, 18, b - a, this.height - BOTTOM - 18);
      this.box(ink.bad, 1, a, 18, 2, this.height - BOTTOM - 18);
      pen.font = "bold 12px system-ui, sans-serif";
      this.label(ink.bad, "left", `✗ ${rule}`, Math.max(LEFT, a + 6), TOP + 4 + 14 * (place % 3));
      pen.font = "12px system-ui, sans-serif";
    });
  },
  busy(rounds) {
    // the share of the time in which each node wrote, and how many rounds there were
    const { ink } = this,
      wide = 5,
      buckets = Math.ceil((this.width - LEFT) / wide),
      writes = run.lanes.map(() => new Float64Array(buckets)),
      many = new Float64Array(buckets);
    for (const [index, round] of rounds.entries()) {
      const weight = index ? round.number - rounds[index - 1].number : 1; // it stands for those that were left out
      const place = Math.floor((this.x(round.start) - LEFT) / wide);
      if (place < 0 || place >= buckets) continue;
      many[place] += weight;
      for (let i = 0; i < round.flatHolds.length; i += 7) writes[round.flatHolds[i]][place] += weight;
    }
    const top = Math.max(1, ...many);
    writes.forEach((counts, lane) =>
      counts.forEach((n, place) => {
        if (n) {
          const tall = Math.max(2, this.high * 0.45 * Math.min(1, n / top));
          this.box(ink.pen, 0.65, LEFT + place * wide, this.y(lane) - tall / 2, wide - 1, tall);
        }
      }),
    );
    const caption = `Rounds ${rounds[0].number} to ${rounds.at(-1).number}: how much each node wrote. Zoom in for the messages.`;
    this.label(ink.soft, "right", caption, this.width - 12, this.height - 10);
  },
  round(round, isCurrent) {
    const { ink } = this,
      a = this.x(round.start),
      b = this.x(round.end);
    if (isCurrent) this.box(ink.focus, 0.1, a - 3, TOP - 6, Math.max(5, b - a + 6), this.height - TOP - BOTTOM + 8);
    if (b - a > 26 || isCurrent) {
      const middle = Math.max(LEFT + 14, Math.min(this.width - 20, (a + b) / 2));
      this.label(isCurrent ? ink.focus : ink.soft, "center", `r${round.number}`, middle, this.height - 10);
    }
    if (!this.hidden.has("permission"))
      for (const hold of round.holds) {
        const x = this.x(round.start + hold.start);
        const wide = Math.max(1.5, this.x(round.start + hold.end) - x);
        this.box(ink.pen, hold.sure ? 0.6 : 0.3, x, this.y(hold.lane) - 6, wide, 12);
      }
    for (const arrow of round.arrows) this.arrow(arrow, round.start);
    for (const [t, lane, kind] of round.marks) this.mark(kind, round.start + t, lane, 3.5);
  },
  moment(moment, isNear) {
    const { ink } = this,
      x = this.x(moment.start);
    if (isNear) for (const arrow of moment.arrows) this.arrow(arrow, moment.start);
    if (moment.isWon) {
      const lane = moment.lanes[0];
      this.mark("leader", moment.end, lane, 6);
      const left = Math.min(this.width - 56, this.x(moment.end) + 4);
      this.label(ink.gold, "left", `term ${moment.term}`, left, this.y(lane) - this.high * 0.3);
    } else {
      const color = moment.kind === "heal" || moment.kind === "up" ? ink.vote : ink.fault;
      for (const lane of moment.lanes) this.label(color, "center", SIGNS[moment.kind] ?? "•", x, this.y(lane));
    }
  },
  arrow(arrow, zero) {
    if (this.hidden.has(groupOf[arrow.kind])) return;
    const { pen } = this,
      a = this.x(zero + arrow.start),
      b = this.x(zero + arrow.end),
      p = this.y(arrow.lane),
      q = this.y(arrow.toLane),
      angle = Math.atan2(q - p, b - a);
    pen.strokeStyle = pen.fillStyle = this.ink[HUES[arrow.kind]];
    pen.setLineDash(DASHES[arrow.kind] ?? []);
    stroke(pen, { lineWidth: arrow.kind === "grant" || arrow.kind === "pass" ? 2.2 : 1.3 }, [a, p], [b, q]);
    pen.setLineDash([]);
    this.drawn.arrows++;
    pen.beginPath();
    pen.moveTo(b, q);
    for (const turn of [-0.4, 0.4]) pen.lineTo(b - 7 * Math.cos(angle + turn), q - 7 * Math.sin(angle + turn));
    pen.fill();
  },
  mark(kind, t, lane, r) {
    if (this.hidden.has(groupOf[kind])) return;
    const { pen } = this,
      x = this.x(t),
      y = this.y(lane);
    pen.fillStyle = pen.strokeStyle = this.ink[HUES[kind] ?? "soft"];
    pen.beginPath();
    if (kind === "ballot") pen.rect(x - r, y - r, 2 * r, 2 * r);
    else if (kind === "decided") {
      pen.moveTo(x, y - r - 2);
      pen.lineTo(x + r + 2, y);
      pen.lineTo(x, y + r + 2);
      pen.lineTo(x - r - 2, y);
    } else if (kind === "leader")
      for (let k = 0; k < 10; k++) {
        const far = k % 2 ? r * 0.6 : r * 1.6,
          angle = (k * Math.PI) / 5 - Math.PI / 2;
        pen.lineTo(x + far * Math.cos(angle), y + far * Math.sin(angle));
      }
    else pen.arc(x, y, r * 0.8, 0, 7);
    pen.fill();
  },
  // What lies under the pointer, in words.
  at(x, y) {
    const lane = Math.floor((y - TOP) / this.high),
      t = this.t(x),
      rounds = this.inWindow(),
      near = (8 * (this.to - this.from)) / this.width;
    let best = null,
      least = near;
    if (rounds.length <= NEAR)
      for (const round of rounds)
        for (const [at, of, kind, text] of round.marks) {
          const far = Math.abs(round.start + at - t);
          if (of === lane && far < least) {
            least = far;
            best = {
              round,
              lines: [`${run.lanes[lane]}, round ${round.number}`, text, `${kind}, ${lasted(at)} after its ballot`],
            };
          }
        }
    for (const mark of run.marks) {
      const far = Math.abs(mark.t - t);
      if (mark.lane === lane && far < least) {
        least = far;
        best = { lines: [run.lanes[lane], mark.text, clockText(mark.t)] };
      }
    }
    const band = run.bands.find((one) => one.lane === lane && one.start <= t && t <= one.end),
      round = rounds.find((one) => one.start <= t && t <= one.end);
    if (best) return best;
    if (band) return { lines: [run.lanes[lane] ?? "", band.text, `for ${lasted(Math.min(run.end, band.end) - band.start)}`] };
    if (!round) return null;
    const summary = `${some(round.count ?? 0, "message")}, ${lasted(round.end - round.start)}`;
    return { round, lines: [`Round ${round.number}`, summary] };
  },
};

let drag = null;
lanes.canvas.addEventListener("pointerdown", (event) => {
  drag = { x: event.offsetX, from: lanes.from, to: lanes.to, moved: false };
  lanes.canvas.setPointerCapture(event.pointerId);
});
lanes.canvas.addEventListener("pointermove", (event) => {
  if (drag) {
    const by = ((drag.x - event.offsetX) / (lanes.width - LEFT - 12)) * (drag.to - drag.from);
    drag.moved ||= Math.abs(drag.x - event.offsetX) > 4;
    if (drag.moved) lanes.show(drag.from + by, drag.to + by);
    return;
  }
  const target = event.offsetX > LEFT ? lanes.at(event.offsetX, event.offsetY) : null;
  target ? tip.show(target.lines, event.clientX, event.clientY) : tip.hide();
});
lanes.canvas.addEventListener("pointerup", (event) => {
  const target = drag && !drag.moved && lanes.at(event.offsetX, event.offsetY);
  drag = null;
  if (target?.round) explain(target.round);
});
lanes.canvas.addEventListener("pointerleave", () => tip.hide());
lanes.canvas.addEventListener(
  "wheel",
  (event) => {
    event.preventDefault();
    event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)
      ? lanes.move(Math.sign(event.deltaX || event.deltaY) * 0.1)
      : lanes.zoom(Math.exp(Math.max(-1, Math.min(1, event.deltaY / 300))), event.offsetX);
  },
  { passive: false },
);
$("in").onclick = () => lanes.zoom(0.4);
$("out").onclick = () => lanes.zoom(2.5);
$("fit").onclick = () => lanes.show(0, run.end);
$("number").oninput = () => $("number").setCustomValidity("");
$("jump").onsubmit = (event) => {
  event.preventDefault();
  const round = run.rounds.find((one) => one.number === Number($("number").value));
  if (round) return explain(round);
  $("number").setCustomValidity(
    run.rounds.length
      ? `This page has rounds ${run.rounds[0].number} to ${run.rounds.at(-1).number}, and not this one.`
      : "There are no rounds.",
  );
  $("number").reportValidity();
};
for (const name of Object.keys(GROUPS)) {
  const box = make("button", name, { type: "button", "aria-pressed": "true" });
  box.onclick = () => {
    lanes.hidden.has(name) ? lanes.hidden.delete(name) : lanes.hidden.add(name);
    box.setAttribute("aria-pressed", String(!lanes.hidden.has(name)));
    player.ask();
  };
  $("groups").append(box);
}
