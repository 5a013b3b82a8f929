// A scene in slow motion: when each message leaves and arrives on the screen, and which time of the run is shown meanwhile.
const SLOW = 500; // a round takes a few milliseconds, and nobody can see that
// In milliseconds on the screen:
const SHORTEST_MESSAGE = 430;
const LONGEST_WAIT = 1400;
const LEAD_IN = 900;
const DECISION = 1600; // long enough to read that a round is decided, or an election won
const LEAD_OUT = 1100;
const STILL = 2800;
const MAX_AFTERMATH_US = 3e6; // after a moment, time goes on until the next scene, so that election timers run down

class Film {
  constructor(scene) {
    this.scene = scene;
    this.isRound = scene.kind === "round";
    this.hasClients = scene.arrows.some((arrow) => arrow.kind === "send");
    this.from = (this.isRound && !this.hasClients) || scene.kind === "log" ? LEAD_IN : 0;
    this.arrows = scene.arrows.map((arrow) => ({ ...arrow }));
    this.holds = scene.holds.map((hold) => ({ ...hold }));
    this.clock = []; // [milliseconds on the screen, microseconds in the scene]
    this.decidedAt = Infinity;
    this.finish = this.layOut();
    this.length = this.finish + (this.isRound ? LEAD_OUT : STILL);
    const took = scene.end - scene.start;
    this.slower = took > 0 && this.arrows.length ? Math.round(((this.finish - this.from) * 100) / took) * 10 : 0;
  }
  // Give each arrow and each permission its time on the screen, from `a` to `b`. Returns when the last one ends.
  layOut() {
    const { scene, arrows, holds } = this;
    const spans = [...arrows, ...holds];
    const times = new Set([0, scene.decisionTime ?? 0, ...spans.flatMap(({ start, end }) => [start, end])]);
    let ms = this.from;
    let previous = Math.min(...times);
    for (const t of [...times].sort((x, y) => x - y)) {
      const wait = ((t - previous) * SLOW) / 1000;
      ms += wait <= LONGEST_WAIT ? wait : LONGEST_WAIT + 180 * Math.log2(wait / LONGEST_WAIT); // a stall would take minutes
      const ending = spans.filter(({ start, end }) => start < t && end === t);
      ms = Math.max(ms, ...ending.map(({ a }) => a + SHORTEST_MESSAGE));
      for (const span of ending) span.b = ms;
      this.clock.push([ms, t - 1], [ms, t]); // the state changes when a message has arrived
      if (t === 0) this.proposedAt = ms; // clients may have sent before
      if (t === scene.decisionTime) {
        this.decidedAt = ms;
        ms += DECISION;
      }
      const instant = arrows.filter(({ start, end }) => start === t && end === t);
      for (const arrow of instant) Object.assign(arrow, { a: ms, b: ms + SHORTEST_MESSAGE });
      if (instant.length) ms += SHORTEST_MESSAGE;
      for (const span of spans) if (span.start === t && span.a === undefined) Object.assign(span, { a: ms, b: ms + 1 });
      this.clock.push([ms, t]);
      previous = t;
    }
    return ms;
  }
  // The moments at which a message leaves or arrives: the steps for somebody who goes on by hand.
  get steps() {
    const moments = [0, ...this.arrows.flatMap(({ a, b }) => [a + (b - a) / 2, b]), this.finish + 1];
    return (this.cachedSteps ??= [...new Set(moments)].sort((x, y) => x - y));
  }
  // The time of the run that is shown after so many milliseconds.
  timeAt(ms) {
    const { scene, clock } = this;
    if (ms >= this.finish) {
      const end = Math.max(scene.end, scene.start + clock.at(-1)[1]);
      if (this.isRound) return end;
      const next = run.scenes[after(run.scenes, scene.start)]?.start ?? run.end + 1;
      const aftermath = Math.max(0, Math.min(MAX_AFTERMATH_US, next - 1 - end));
      return end + (aftermath * (ms - this.finish)) / (this.length - this.finish);
    }
    const index = clock.findLastIndex(([at]) => at <= ms);
    if (index < 0) return scene.start + clock[0][1];
    const [[ms1, t1], [ms2, t2]] = [clock[index], clock[index + 1]];
    return scene.start + t1 + (Math.max(0, t2 - t1) * (ms - ms1)) / (ms2 - ms1);
  }
  // What is to be seen: the state of the cluster, and how far the messages of this scene have come.
  look(ms, t = this.timeAt(ms)) {
    const { scene } = this;
    const senders = (...kinds) => this.arrows.filter(({ kind, b }) => kinds.includes(kind) && b <= ms).map(({ from }) => from);
    const isProposed = ms >= this.proposedAt;
    const proposers = this.isRound ? [scene.leader] : scene.nodes;
    const showsVotes = isProposed && this.arrows.length && ms < this.length;
    const holder = this.holds.find(({ a, b }) => a <= ms && ms < b);
    return {
      ...states.at(t),
      t,
      isProposed,
      votes: new Set(showsVotes ? [...proposers, ...senders("vote", "late", "elects")] : []),
      refused: new Set(showsVotes ? senders("refusal") : []),
      writer: holder?.node ?? null,
      isRetry: holder?.attempt > 0,
      nextWriter: ms >= this.decidedAt + DECISION ? (this.holds.find(({ a }) => a > ms)?.node ?? null) : null,
      isDecided: ms >= this.decidedAt,
      isWritten: scene.state === "written" && ms >= Math.max(this.from, ...this.holds.map(({ b }) => b)),
      isFinished: ms >= this.finish,
      flying: this.arrows.filter(({ a, b, from, to }) => a <= ms && ms < b && from !== to),
      coming: this.isRound && ms < this.from ? ms / this.from : null,
    };
  }
  // How many of a round's turns are in the file by now.
  entered(ms) {
    if (ms >= this.finish && this.scene.state === "written") return Infinity;
    return Math.max(0, ...this.holds.filter(({ b }) => b <= ms).map(({ upto }) => upto + 1));
  }
}
const filmOf = (scene) => (scene.film ??= new Film(scene));
