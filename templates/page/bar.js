// The whole run in one bar: how many rounds, and what a viewer wants to jump to.
const SIGNS = {
  election: "♛",
  down: "✕",
  up: "↑",
  paused: "❄",
  tie: "?",
  stuck: "…",
  log: "•",
  fault: "⚡",
  heal: "♥",
  note: "•",
  violation: "✗",
};
const bar = {
  box: $("bar"),
  x(t) {
    return 10 + ((this.width - 20) * t) / run.end;
  },
  t(x) {
    return Math.max(0, Math.min(run.end, ((x - 10) / (this.width - 20)) * run.end));
  },
  size() {
    Object.assign(this, fitted(this.box.querySelector("canvas")), { backdrop: null });
  },
  counted() {
    // rounds a column; numbers tell of those that were not sent to this page
    const wide = 6,
      columns = new Float64Array(Math.max(1, Math.ceil((this.width - 20) / wide)));
    let last = null;
    for (const round of run.rounds) {
      columns[Math.min(columns.length - 1, Math.max(0, Math.floor((this.x(round.start) - 10) / wide)))] +=
        last === null ? 1 : Math.min(1000, round.number - last);
      last = round.number;
    }
    return { wide, columns, top: Math.max(1, ...columns) };
  },
  draw(t) {
    const { pen, height } = this,
      ink = lanes.ink,
      base = height - 10;
    this.backdrop ??= this.counted();
    const { wide, columns, top } = this.backdrop;
    pen.clearRect(0, 0, this.width, height);
    pen.fillStyle = ink.ballot;
    pen.globalAlpha = 0.32;
    columns.forEach((n, place) => {
      if (n) {
        const tall = 3 + 15 * Math.sqrt(n / top);
        pen.fillRect(10 + place * wide, base - 4 - tall, wide - 1.5, tall);
      }
    });
    pen.globalAlpha = 1;
    const line = (from, to, lineWidth, strokeStyle) =>
      stroke(pen, { strokeStyle, lineWidth, lineCap: "round" }, [from, base], [Math.max(from + 0.1, to), base]);
    line(10, this.width - 10, 3, ink.line);
    for (const band of run.bands)
      line(this.x(band.start), this.x(Math.min(run.end, band.end)), 5, band.isState ? ink.off : ink.fault);
    pen.font = "14px system-ui, 'DejaVu Sans', sans-serif";
    pen.textAlign = "center";
    pen.textBaseline = "middle";
    const taken = [],
      rank = (moment) => ["fault", "down", "election", "violation"].indexOf(moment.kind); // where there is no room for all
    for (const moment of [...run.moments, ...run.violations].sort((a, b) => rank(b) - rank(a))) {
      const x = this.x(moment.start),
        sign = SIGNS[moment.kind];
      if (!sign || taken.some((other) => Math.abs(x - other) < 11)) continue;
      taken.push(x);
      pen.fillStyle = { election: ink.gold, up: ink.vote, heal: ink.vote, violation: ink.bad }[moment.kind] ?? ink.fault;
      pen.fillText(sign, x, 9);
    }
    pen.fillStyle = ink.ink;
    pen.beginPath();
    pen.arc(this.x(t), base, 8, 0, 7);
    pen.fill();
    this.box.setAttribute("aria-valuemax", Math.round(run.end / 1e6));
    this.box.setAttribute("aria-valuenow", Math.round(t / 1e6));
    this.box.setAttribute("aria-valuetext", `${(t / 1e6).toFixed(1)} of ${(run.end / 1e6).toFixed(1)} seconds`);
  },
};
const nearestOnBar = (x) => {
  const near = [...run.moments, ...run.violations]
    .filter((moment) => SIGNS[moment.kind])
    .map((moment) => [Math.abs(bar.x(moment.start) - x), moment])
    .sort((a, b) => a[0] - b[0])[0];
  return near && near[0] < 8 ? near[1] : null;
};
bar.box.addEventListener("pointerdown", (event) => {
  bar.box.setPointerCapture(event.pointerId);
  presenter.stopFollowing();
  player.seek(nearestOnBar(event.offsetX)?.start ?? bar.t(event.offsetX));
});
bar.box.addEventListener("pointermove", (event) => {
  if (bar.box.hasPointerCapture(event.pointerId)) {
    player.seek(bar.t(event.offsetX));
    return;
  }
  const near = nearestOnBar(event.offsetX);
  tip.show([near && first(near.text), clockText(near?.start ?? bar.t(event.offsetX))], event.clientX, event.clientY - 70);
});
bar.box.addEventListener("pointerleave", () => tip.hide());
