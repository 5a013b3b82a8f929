// A scene in slow motion: when each message leaves and arrives on the screen, and what is to be seen at any moment of it.
const SLOW = 500; // a round takes a few milliseconds, and nobody can see that
const SHORTEST = 430,
  LONGEST = 1400; // milliseconds on the screen of one message, and of a time in which nothing happens
const LEAD_IN = 900,
  LEAD_OUT = 1100,
  STILL = 2800;

class Film {
  constructor(scene) {
    this.scene = scene;
    this.hasClients = scene.arrows.some((arrow) => arrow.kind === "send");
    this.from = scene.kind === "round" && !this.hasClients ? LEAD_IN : 0;
    const before = new Map(),
      later = new Map();
    const times = [
      ...new Set([0, ...scene.arrows.flatMap((a) => [a.start, a.end]), ...scene.holds.flatMap((h) => [h.start, h.end])]),
    ].sort((a, b) => a - b);
    let ms = this.from,
      last = times[0];
    for (const t of times) {
      const wait = ((t - last) * SLOW) / 1000;
      ms += wait <= LONGEST ? wait : LONGEST + 180 * Math.log2(wait / LONGEST); // a stalled writer would take minutes
      before.set(t, ms);
      last = t;
      let pause = 0; // what arrives now has to be seen on its way
      for (const arrow of scene.arrows) if (arrow.end === t) pause = Math.max(pause, SHORTEST - (ms - before.get(arrow.start)));
      for (const hold of scene.holds)
        if (hold.end === t && later.has(hold.start)) pause = Math.max(pause, SHORTEST - (ms - later.get(hold.start)));
      ms += pause;
      later.set(t, ms);
    }
    this.arrows = scene.arrows.map((arrow) => ({ ...arrow, a: before.get(arrow.start), b: later.get(arrow.end) }));
    this.holds = scene.holds.map((hold) => ({
      ...hold,
      a: later.get(hold.start),
      b: Math.max(before.get(hold.end), later.get(hold.start) + 1),
    }));
    this.finish = ms;
    this.asked = before.get(0); // clients may have sent before the round was proposed
    this.length = scene.arrows.length || scene.holds.length ? ms + LEAD_OUT : STILL;
    this.slower = scene.end > scene.start ? Math.round(((ms - this.from) * 1000) / (scene.end - scene.start) / 10) * 10 : 0;
  }
  // The moments at which a message leaves or arrives: the steps for somebody who goes on by hand.
  get steps() {
    return (this.cachedSteps ??= [
      ...new Set([0, ...this.arrows.flatMap(({ a, b }) => [a + (b - a) / 2, b]), this.finish + 1]),
    ].sort((x, y) => x - y));
  }

  look(ms) {
    const { scene } = this,
      was = run.at(scene.start - 1),
      now = scene.kind === "round" ? run.at(scene.start) : run.at(scene.end);
    const arrived = (kinds) => this.arrows.filter((arrow) => kinds.includes(arrow.kind) && arrow.b <= ms);
    const look = {
      ...now,
      stage: scene.kind === "round" && ms < this.asked ? "before" : "under way",
      votes: new Set(),
      refused: new Set(),
      writer: null,
      again: false,
      candidates: [],
      isDecided: false,
      isWritten: false,
      flying: this.arrows.filter((arrow) => arrow.a <= ms && ms < arrow.b && arrow.from !== arrow.to),
      coming: null,
    };
    if (scene.kind === "round") {
      look.leader = scene.leader ?? look.leader;
      look.term = scene.term || look.term;
      if (ms >= this.asked && scene.leader !== null) look.votes.add(scene.leader);
      for (const arrow of arrived(["vote", "late"])) look.votes.add(arrow.from);
      for (const arrow of arrived(["refusal"])) look.refused.add(arrow.from);
      const holder = this.holds.find((hold) => hold.a <= ms && ms < hold.b);
      look.writer = holder?.node ?? null;
      look.again = (holder?.attempt ?? 0) > 0;
      look.nextWriter = this.holds.some((hold) => hold.b <= ms) ? this.holds.find((hold) => hold.a > ms) : null;
      look.isDecided =
        scene.state !== "open" &&
        (look.votes.size > run.nodes >> 1 ||
          this.holds.some((hold) => hold.a <= ms) ||
          (!this.holds.length && ms >= this.finish));
      look.isWritten = scene.state === "written" && ms >= Math.max(this.from, ...this.holds.map((hold) => hold.b));
      look.coming = ms < this.from && !this.hasClients ? ms / this.from : null;
    } else if (scene.kind === "election") {
      for (const arrow of arrived(["elects"])) look.votes.add(arrow.from);
      for (const node of scene.nodes) look.votes.add(node);
      look.isDecided = scene.isWon && (look.votes.size > run.nodes >> 1 || ms >= this.finish);
      look.leader = look.isDecided ? scene.nodes[0] : null;
      look.term = scene.term;
      look.candidates = look.isDecided ? [] : scene.nodes;
    } else if (scene.kind === "down") scene.wasLeader = was.leader === scene.nodes[0];
    const reached = new Set([...look.votes, ...arrived(["ballot", "asks", "leads"]).map((arrow) => arrow.to)]);
    const since = scene.arrows.length || scene.kind === "round" ? scene.start - 1 : scene.end;
    look.nodes = Array.from({ length: run.nodes }, (_, node) => {
      const own = run.progress(node, since);
      if (!reached.has(node)) return own;
      return {
        term: Math.max(own.term, scene.term),
        last: scene.kind === "round" && scene.isOnDiskOf(node) ? scene.number : own.last,
      };
    });
    return look;
  }
  // How many of a round's messages are in the file by now.
  entered(ms) {
    if (ms >= this.finish) return Infinity;
    return this.holds.filter((hold) => hold.b <= ms).reduce((most, hold) => Math.max(most, hold.upto + 1), 0);
  }
}
const filmOf = (scene) => (scene.film ??= new Film(scene));
