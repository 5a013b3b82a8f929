// The seek bar: the whole run, with the rate of rounds and a symbol for each moment that a viewer can jump to.
const MOMENT_SYMBOLS = {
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
const SYMBOL_PRIORITY = ["fault", "down", "election", "violation"]; // ascending; it decides where symbols would overlap
const BAR_MARGIN = 10; // pixels
const BAR_COLUMN_WIDTH = 6;

const seekBar = {
  element: $("bar"),
  histogram: null, // cached until the rounds or the size change
  timeToX(t) {
    return BAR_MARGIN + ((this.width - 2 * BAR_MARGIN) * t) / run.end;
  },
  xToTime(x) {
    return clamp(((x - BAR_MARGIN) / (this.width - 2 * BAR_MARGIN)) * run.end, 0, run.end);
  },
  resize() {
    Object.assign(this, fitCanvas(this.element.querySelector("canvas")));
    this.histogram = null;
  },
  // Count the rounds in each column. Gaps in their numbers are rounds that were not sent to this page.
  countRounds() {
    const columns = new Float64Array(Math.max(1, Math.ceil((this.width - 2 * BAR_MARGIN) / BAR_COLUMN_WIDTH)));
    let previous = null;
    for (const round of run.rounds) {
      const column = Math.floor((this.timeToX(round.start) - BAR_MARGIN) / BAR_COLUMN_WIDTH);
      const count = previous === null ? 1 : Math.min(1000, round.number - previous);
      columns[clamp(column, 0, columns.length - 1)] += count;
      previous = round.number;
    }
    return { columns, maximum: Math.max(1, ...columns) };
  },
  draw(t) {
    const { context } = this;
    const baseline = this.height - 10;
    context.clearRect(0, 0, this.width, this.height);
    this.drawHistogram(baseline);
    this.drawTrack(baseline);
    this.drawSymbols();
    context.fillStyle = colors.text;
    context.beginPath();
    context.arc(this.timeToX(t), baseline, 8, 0, 2 * Math.PI);
    context.fill();
    setAttributes(this.element, {
      "aria-valuemax": Math.round(run.end / 1e6),
      "aria-valuenow": Math.round(t / 1e6),
      "aria-valuetext": `${(t / 1e6).toFixed(1)} of ${(run.end / 1e6).toFixed(1)} seconds`,
    });
  },
  drawHistogram(baseline) {
    const { context } = this;
    this.histogram ??= this.countRounds();
    const { columns, maximum } = this.histogram;
    context.fillStyle = colors.ballot;
    context.globalAlpha = 0.32;
    columns.forEach((count, column) => {
      if (!count) return;
      const height = 3 + 15 * Math.sqrt(count / maximum);
      context.fillRect(BAR_MARGIN + column * BAR_COLUMN_WIDTH, baseline - 4 - height, BAR_COLUMN_WIDTH - 1.5, height);
    });
    context.globalAlpha = 1;
  },
  // Draw the line of the bar, and on it the times with faults.
  drawTrack(baseline) {
    const drawSegment = (from, to, lineWidth, strokeStyle) => {
      const style = { strokeStyle, lineWidth, lineCap: "round" };
      drawLine(this.context, style, [from, baseline], [Math.max(from + 0.1, to), baseline]);
    };
    drawSegment(BAR_MARGIN, this.width - BAR_MARGIN, 3, colors.line);
    for (const band of run.bands) {
      const color = band.isProcessState ? colors.off : colors.fault;
      drawSegment(this.timeToX(band.start), this.timeToX(Math.min(run.end, band.end)), 5, color);
    }
  },
  drawSymbols() {
    const { context } = this;
    context.font = "14px system-ui, 'DejaVu Sans', sans-serif";
    context.textAlign = "center";
    context.textBaseline = "middle";
    const symbolColors = { election: colors.gold, up: colors.vote, heal: colors.vote, violation: colors.bad };
    const priority = (moment) => SYMBOL_PRIORITY.indexOf(moment.kind);
    const usedPositions = [];
    for (const moment of [...run.moments, ...run.violations].sort((a, b) => priority(b) - priority(a))) {
      const x = this.timeToX(moment.start);
      const symbol = MOMENT_SYMBOLS[moment.kind];
      if (!symbol || usedPositions.some((other) => Math.abs(x - other) < 11)) continue;
      usedPositions.push(x);
      context.fillStyle = symbolColors[moment.kind] ?? colors.fault;
      context.fillText(symbol, x, 9);
    }
  },
  // Return the moment whose symbol is at or near a position, or null.
  findMomentNear(x) {
    let nearest = null;
    let smallestDistance = 8;
    for (const moment of [...run.moments, ...run.violations]) {
      const distance = Math.abs(this.timeToX(moment.start) - x);
      if (MOMENT_SYMBOLS[moment.kind] && distance < smallestDistance) {
        nearest = moment;
        smallestDistance = distance;
      }
    }
    return nearest;
  },
};

seekBar.element.addEventListener("pointerdown", (event) => {
  seekBar.element.setPointerCapture(event.pointerId);
  presenter.stopFollowing();
  player.seek(seekBar.findMomentNear(event.offsetX)?.start ?? seekBar.xToTime(event.offsetX));
});
seekBar.element.addEventListener("pointermove", (event) => {
  const t = seekBar.xToTime(event.offsetX);
  if (seekBar.element.hasPointerCapture(event.pointerId)) {
    player.seek(t);
    return;
  }
  const moment = seekBar.findMomentNear(event.offsetX);
  const lines = moment ? [capitalize(moment.text), formatClock(moment.start)] : [formatClock(t)];
  tooltip.show(lines, event.clientX, event.clientY - 70);
});
seekBar.element.addEventListener("pointerleave", () => tooltip.hide());
