// The live page: updates from the server, and actions on the cluster. The page of a recorded run uses none of this.
const NO_EFFECT_MS = 4000; // if an action has changed nothing after this time, the server's reply is shown as the caption

const server = {
  isPresenter: false, // whether this tab has the key, and may act on the cluster
  key: "",
  // Return the server's reply. If the request fails, show the reason and return null.
  async post(path, body) {
    try {
      const response = await fetch(path, {
        method: "POST",
        headers: { "Content-Type": "application/json", "X-Votesync-Key": this.key },
        body: JSON.stringify(body),
      });
      const reply = await response.json();
      if (response.ok) return reply;
      player.showNotice(reply.text);
    } catch {
      player.showNotice("The server does not answer. Is `votesync live` still running?");
    }
    return null;
  },
  async runAction(command, args = []) {
    menu.close();
    const awaited = player.awaitEffect();
    const reply = await this.post("act", { verb: command, words: args.map(String) });
    if (!reply) {
      player.stopAwaiting(awaited);
      return;
    }
    // The reply describes the cluster as it is now, so it must not stand beside a picture of the past.
    setTimeout(() => {
      if (player.stopAwaiting(awaited) && player.shownTime >= run.end) player.showNotice(reply.text);
    }, NO_EFFECT_MS);
  },
};

// Guests can follow what the presenter looks at.
const presenter = {
  isSharing: false, // this tab is the presenter's, and there may be guests
  isFollowed: false, // this tab is a guest's, and follows
  tab: Math.random(),
  view: null,
  timer: null,
  // Send the current view to the guests. If the presenter has several tabs, the one that was used last is followed.
  announce() {
    const leads = !this.view || this.view.tab === this.tab || navigator.userActivation?.isActive;
    if (!this.isSharing || !leads || this.timer) return;
    this.timer = setTimeout(() => {
      this.timer = null;
      const { scene, ms, playing, speed, view } = player;
      if (scene) server.post("view", { tab: this.tab, kind: scene.kind, start: scene.start, ms, playing, speed, view });
    }, 150);
  },
  setView(view) {
    const isOld = !this.view && view.playing; // sent before this page was opened, and the presenter has played on since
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
    player.setPlaying(view.playing);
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
  $("write").hidden = !data.live.takesMessages || (!server.isPresenter && !guestsMayWrite);
  $("recipient").hidden = !server.isPresenter;
  $("guests").checked = guestsMayWrite;
  filePanel.redraw();
}

async function connect(live) {
  const key = new URLSearchParams(location.hash.slice(1)).get("key");
  if (key) {
    sessionStorage.setItem("votesync-key", key);
    history.replaceState(null, "", location.pathname); // a projector shows the address
  }
  server.key = sessionStorage.getItem("votesync-key") ?? "";
  const reply = await server.post("hello", {});
  server.isPresenter = Boolean(reply?.can);
  if (server.isPresenter) showActionButtons(live);
  if (reply?.guests) showShareButton(reply);
  $("follow").hidden = server.isPresenter;
  presenter.follow(!server.isPresenter);
  messages.updateRecipients();
  listen(live.cursor);
}

function listen(cursor) {
  const stream = new EventSource(`events?cursor=${cursor}`);
  let isPolling = false; // the server ends each stream at once if this browser has too many
  const on = (name, handle) => stream.addEventListener(name, (event) => handle(JSON.parse(event.data)));
  const updateRun = (content) => {
    run.update(content);
    messages.updateRecipients();
    showHoldButton();
    player.refresh();
  };
  const setConnection = (problem) => {
    player.connectionProblem = problem;
    player.requestFrame();
  };
  on("update", updateRun);
  on("between", updateRun);
  on("violations", (violations) => updateRun({ violations }));
  on("proof", showVerdict);
  on("messages", (all) => messages.update(all));
  on("lesson", (step) => lesson.setStep(step));
  on("view", (view) => presenter.setView(view));
  on("problem", (problem) => {
    player.problem = problem;
    player.requestFrame();
  });
  on("guestsMayWrite", (isAllowed) => {
    guestsMayWrite = isAllowed;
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

function showActionButtons(live) {
  const addButton = (text, title, onClick) => $("orders").append(createButton(text, onClick, { title }));
  const addAction = (text, title, command, ...args) =>
    addButton(text, title, async ({ target }) => {
      target.disabled = true;
      await server.runAction(command, args);
      target.disabled = false;
    });
  const hasLeader = !live.isForeign || run.rounds.some((round) => round.leader !== null);
  $("orders").hidden = false;
  if (hasLeader) addAction("Kill the leader", "The others elect a new one", "kill", "leader");
  const minority = hasLeader ? "The leader and some others are" : "A minority is";
  addAction("Split the cluster", `${minority} cut off from the majority`, "partition", "minority");
  if (hasLeader)
    addAction("Split the vote", "The leader dies while the links are slow, so there are several candidates", "split-vote");
  addAction("Heal", "Start all nodes, and heal all faults", "recover");
  if (!live.isForeign) {
    const toggle = () => server.runAction(states.at(run.end).held.length ? "release" : "hold");
    const title = "While the election timers are held, you decide who is elected: click on a node, and make it time out";
    $("orders").append(createButton("Hold timers", toggle, { title, id: "hold" }));
    showHoldButton();
  }
  if (live.hasClients) addAction("Start clients", "The clients send their messages again", "start", "clients");
  if (hasLeader) addButton("Lessons", "Short lessons on this cluster", ({ target }) => lesson.openMenu(live.lessons, target));
}

function showHoldButton() {
  $("hold")?.setAttribute("aria-pressed", String(states.at(run.end).held.length > 0));
}

function showShareButton({ guests, code: [size, path] }) {
  const svg = createShape("svg", { viewBox: `0 0 ${size} ${size}`, role: "img", "aria-label": `A QR code for ${guests}` });
  createShape("path", { d: path, stroke: "#000", "stroke-width": 1 }, svg);
  $("picture").replaceChildren(svg);
  $("address").textContent = guests;
  $("share").hidden = false;
  $("share").onclick = () => $("code").showModal();
  $("guests").onchange = () => server.post("guests", { mayWrite: $("guests").checked });
  presenter.isSharing = true;
}
