// What makes the page live: updates from the server, and orders to the cluster. A page that is a file has none of it.
const NO_EFFECT_MS = 2500; // after which an order that has changed nothing gets its reply as a caption

const acts = {
  can: false,
  followed: null,
  key: "",
  async post(path, body) {
    try {
      const answer = await fetch(path, {
        method: "POST",
        headers: { "Content-Type": "application/json", "X-Votesync-Key": this.key },
        body: JSON.stringify(body),
      });
      const reply = await answer.json();
      if (!answer.ok) player.notice(reply.text);
      return answer.ok ? reply : null;
    } catch {
      player.notice("The server does not answer. Is `votesync live` still running?");
      return null;
    }
  },
  async order(verb, words = []) {
    menu.close();
    const awaited = player.awaitEffect();
    const reply = await this.post("act", { verb, words: words.map(String) });
    if (reply) setTimeout(() => player.stopAwaiting(awaited) && player.notice(reply.text), NO_EFFECT_MS);
    else player.stopAwaiting(awaited);
    return reply;
  },
};

// Guests can follow what the presenter looks at.
const presenter = {
  isSharing: false, // this tab is the presenter's, and there may be guests
  isFollowed: false, // this tab is a guest's, and follows
  tab: Math.random(),
  view: null,
  timer: null,
  // Tell the guests. Of several tabs of the presenter, the one that was used last leads.
  announce() {
    const leads = !this.view || this.view.tab === this.tab || navigator.userActivation?.isActive;
    if (!this.isSharing || !leads || this.timer) return;
    this.timer = setTimeout(() => {
      this.timer = null;
      const { scene, ms, playing, speed, view } = player;
      if (scene) acts.post("view", { tab: this.tab, kind: scene.kind, start: scene.start, ms, playing, speed, view });
    }, 150);
  },
  take(view) {
    const isOld = !this.view && view.playing; // from before this page was opened: it has played on since
    this.view = view;
    if (!isOld) this.apply();
  },
  apply() {
    const { view } = this;
    if (!this.isFollowed || !view || !run.scenes.length) return;
    const scene = run.findScene(view);
    if (scene !== player.scene || !view.playing || Math.abs(view.ms - player.ms) > 500) player.show(scene, view.ms);
    if (view.view !== player.view) showView(view.view);
    player.setSpeed(view.speed);
    player.toggle(view.playing);
  },
  follow(isFollowed) {
    this.isFollowed = isFollowed;
    $("follow").setAttribute("aria-pressed", String(isFollowed));
    this.apply();
  },
  stopFollowing() {
    if (this.isFollowed) this.follow(false);
  },
};
$("follow").onclick = () => presenter.follow(!presenter.isFollowed);

// --- the connection ---
let guestsMayWrite = false;
function showForm() {
  $("write").hidden = !acts.can && !guestsMayWrite;
  $("recipient").hidden = !acts.can;
  $("guests").checked = guestsMayWrite;
  filePanel.redraw();
}

async function connect(live) {
  const key = new URLSearchParams(location.hash.slice(1)).get("key");
  if (key) {
    sessionStorage.setItem("votesync-key", key);
    history.replaceState(null, "", location.pathname); // a projector shows the address
  }
  acts.key = sessionStorage.getItem("votesync-key") ?? "";
  const reply = await acts.post("hello", {});
  acts.can = Boolean(reply?.can);
  if (acts.can) offerOrders(live);
  if (reply?.guests) offerSharing(reply);
  $("follow").hidden = acts.can;
  presenter.follow(!acts.can);
  messages.offerNodes();
  listen(live.cursor);
}

function listen(cursor) {
  const stream = new EventSource(`events?cursor=${cursor}`);
  let isPolling = false; // the server ends each stream at once if this browser has too many
  const on = (name, handle) => stream.addEventListener(name, (event) => handle(JSON.parse(event.data)));
  const takeRun = (content) => {
    run.take(content);
    messages.offerNodes();
    player.refresh();
  };
  const setConnection = (problem) => {
    player.lost = problem;
    player.ask();
  };
  on("update", takeRun);
  on("between", takeRun);
  on("violations", (violations) => takeRun({ violations }));
  on("proof", showProof);
  on("messages", (all) => messages.take(all));
  on("lesson", (step) => lesson.take(step));
  on("view", (view) => presenter.take(view));
  on("problem", (problem) => {
    player.problem = problem;
    player.ask();
  });
  on("guestsMayWrite", (may) => {
    guestsMayWrite = may;
    showForm();
  });
  on("poll", () => (isPolling = true));
  on("reload", () => location.reload());
  on("gone", () => {
    stream.close();
    setConnection("ended");
  });
  stream.onopen = () => setConnection("");
  stream.onerror = () => {
    if (stream.readyState === EventSource.CLOSED) setConnection("refused");
    else if (!isPolling) setConnection("reconnecting");
    isPolling = false;
  };
}

function offerOrders(live) {
  const addButton = (text, title, act) => $("orders").append(makeButton(text, act, { title }));
  const addOrder = (text, title, verb, ...words) =>
    addButton(text, title, async ({ target }) => {
      target.disabled = true;
      await acts.order(verb, words);
      target.disabled = false;
    });
  const hasLeader = !live.isForeign || run.rounds.some((round) => round.leader !== null);
  $("orders").hidden = false;
  if (hasLeader) addOrder("Kill the leader", "The others elect a new one", "kill", "leader");
  addOrder("Split the cluster", "The leader and some others are cut off from the majority", "partition", "minority");
  if (hasLeader)
    addOrder("Split the vote", "The leader dies while the links are slow, so there are several candidates", "split-vote");
  addOrder("Heal", "Start all nodes, and heal all faults", "recover");
  if (hasLeader) addButton("Lessons", "Six short ones, on this cluster", ({ target }) => lesson.openMenu(live.lessons, target));
}

function offerSharing({ guests, code: [size, path] }) {
  const svg = shape("svg", { viewBox: `0 0 ${size} ${size}`, role: "img", "aria-label": `A QR code for ${guests}` });
  shape("path", { d: path, stroke: "#000", "stroke-width": 1 }, svg);
  $("picture").replaceChildren(svg);
  $("address").textContent = guests;
  $("share").hidden = false;
  $("share").onclick = () => $("code").showModal();
  $("guests").onchange = () => acts.post("guests", { mayWrite: $("guests").checked });
  presenter.isSharing = true;
}
