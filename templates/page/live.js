// What makes the page live: news from the server, and orders to the cluster. A page that is a file has none of it.
function popUp(box, children, x, y) {
  const stage = $("stage").getBoundingClientRect();
  box.replaceChildren(...children);
  box.hidden = false;
  box.style.left = `${Math.max(0, Math.min(stage.width - box.offsetWidth, x - stage.left))}px`;
  box.style.top = `${Math.max(0, Math.min(stage.height - box.offsetHeight, y - stage.top))}px`;
}
const tip = {
  show(lines, x, y) {
    const rows = lines.filter(Boolean).map((line, place) => make(place ? "div" : "strong", line));
    popUp($("tip"), rows, x + 14, y + 16);
  },
  hide() {
    $("tip").hidden = true;
  },
};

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
      if (reply.text && (!answer.ok || player.before)) player.notice(reply.text);
      return answer.ok ? reply : null;
    } catch {
      player.notice("The server does not answer. Is `votesync live` still running?");
      return null;
    }
  },
  order(verb, words = []) {
    menu.close();
    player.awaitEffect();
    return this.post("act", { verb, words: words.map(String) });
  },
};

// --- menus of nodes and links ---
const menu = {
  opened: null,
  open(title, choices, x, y, from) {
    this.opened = from;
    tip.hide();
    popUp($("menu"), [make("p", title), ...choices.map(([name, act]) => makeButton(name, act, { role: "menuitem" }))], x, y);
    $("menu").querySelector("button")?.focus();
  },
  close() {
    if (!$("menu").hidden) {
      $("menu").hidden = true;
      this.opened?.focus?.();
    }
  },
};
const NODE_ORDERS = {
  down: { start: "Start it" },
  paused: { unpause: "Resume it", kill: "Kill it" },
  running: {
    kill: "Kill it",
    stop: "Stop it gracefully",
    pause: "Freeze it",
    skew: "Set its clock 10 s ahead",
    partition: "Cut it off",
  },
};
const choicesOf = (orders, words) => Object.entries(orders).map(([verb, name]) => [name, () => acts.order(verb, words)]);
function nodeMenu(id, x, y, from) {
  const { off, leader, term } = acts.can ? run.at(run.end) : player.look,
    state = off.get(id) ?? "running",
    running = leader === id ? `leads term ${term}` : leader === null ? "waits for a leader" : `follows node ${leader}`;
  if (acts.can) menu.open(`Node ${id}`, choicesOf(NODE_ORDERS[state], [id]), x, y, from);
  else tip.show([`Node ${id}`, { down: "is off", paused: "is frozen", running }[state]], x, y);
}
function linksMenu(links, x, y, from) {
  const words = links.map((link) => link.join("-")),
    [title, them] = links.length > 1 ? [`${links.length} links:`, "them"] : ["The link", "it"],
    orders = { cut: `Cut ${them}`, delay: `Slow ${them} down by 100 ms` };
  if (words.some((link) => run.at(run.end).links.has(link))) orders.heal = "Heal all faults";
  menu.open(`${title} ${links.map((link) => link.join("–")).join(", ")}`, choicesOf(orders, words), x, y, from);
}

// --- the ring takes clicks, keys, and a line that is drawn across links ---
let knife = null;
const crosses = ([x1, y1], [x2, y2], [x3, y3], [x4, y4]) => {
  const side = (ax, ay, bx, by, cx, cy) => Math.sign((bx - ax) * (cy - ay) - (by - ay) * (cx - ax));
  return (
    side(x1, y1, x2, y2, x3, y3) !== side(x1, y1, x2, y2, x4, y4) &&
    side(x3, y3, x4, y4, x1, y1) !== side(x3, y3, x4, y4, x2, y2)
  );
};
const placeIn = (event) => {
  const box = ring.svg.getBoundingClientRect();
  return [event.clientX - box.left, event.clientY - box.top];
};
ring.svg.addEventListener("pointerdown", (event) => {
  menu.close();
  if (!acts.can || event.target.closest(".node")) return;
  knife = { from: placeIn(event), to: placeIn(event), line: shape("line", { class: "knife" }, ring.svg), target: event.target };
  ring.svg.setPointerCapture(event.pointerId);
});
ring.svg.addEventListener("pointermove", (event) => {
  if (!knife) return;
  knife.to = placeIn(event);
  ["x1", "y1", "x2", "y2"].forEach((name, place) => knife.line.setAttribute(name, [...knife.from, ...knife.to][place]));
});
ring.svg.addEventListener("pointerup", (event) => {
  if (!knife) return;
  const { from, to, line, target } = knife,
    long = Math.hypot(to[0] - from[0], to[1] - from[1]),
    own = target.closest(".link");
  knife = null;
  line.remove();
  const cut =
    long > 24
      ? [...ring.links.values()]
          .filter(({ a, b }) => crosses(from, to, ring.places[a], ring.places[b]))
          .map(({ a, b }) => [a, b])
      : own
        ? [own.dataset.link.split("-").map(Number)]
        : [];
  if (cut.length) linksMenu(cut, event.clientX, event.clientY);
});
ring.svg.addEventListener("click", (event) => {
  const node = event.target.closest(".node");
  if (node) nodeMenu(Number(node.dataset.node), event.clientX, event.clientY, node);
});
ring.svg.addEventListener("keydown", (event) => {
  const node = event.target.closest(".node"),
    link = event.target.closest(".link");
  if ((event.key !== "Enter" && event.key !== " ") || !(node || link)) return;
  event.preventDefault();
  event.stopPropagation();
  const box = event.target.getBoundingClientRect(),
    x = box.left + box.width / 2,
    y = box.top + box.height / 2;
  node ? nodeMenu(Number(node.dataset.node), x, y, node) : linksMenu([link.dataset.link.split("-").map(Number)], x, y, link);
});
document.addEventListener("pointerdown", (event) => {
  if (!event.target.closest("#menu, #ring")) menu.close();
  if (!event.target.closest("#ring")) tip.hide();
});

// --- lessons: the scenarios of `votesync demo`, a caption a step ---
function showLesson(lesson) {
  const box = $("lesson");
  box.hidden = !lesson;
  acts.lesson = lesson;
  if (!lesson) return;
  const button = (text, op) =>
    makeButton(text, ({ target }) => {
      target.disabled = true;
      if (op === "do") player.awaitEffect();
      acts.post("lesson", { op });
    });
  box.replaceChildren(
    make("p", lesson.state === "done" ? `Look: ${lesson.look}` : lesson.words),
    make("code", `${lesson.number} of ${lesson.steps}   $ ${lesson.command}`),
  );
  if (lesson.output) box.append(make("pre", lesson.output));
  if (!acts.can) return;
  if (lesson.state === "ready") box.append(button("Do it", "do"));
  if (lesson.state === "done") box.append(button(lesson.number < lesson.steps ? "Next step" : "Finish", "next"));
  box.append(button("End", "end"));
}

// --- the connection ---
function connect(live) {
  const hash = new URLSearchParams(location.hash.slice(1));
  if (hash.get("key")) {
    sessionStorage.setItem("votesync-key", hash.get("key"));
    history.replaceState(null, "", location.pathname);
  } // a projector shows the address
  acts.key = sessionStorage.getItem("votesync-key") ?? "";
  acts.post("hello", {}).then((reply) => {
    acts.can = Boolean(reply?.can);
    $("write").hidden = !reply?.writes;
    if (acts.can) {
      offer(live, reply);
      showLesson(acts.lesson);
    }
    ring.nodes.forEach((node) => (node.was = ""));
    player.ask();
  });
  const news = new EventSource(`events?after=${run.rounds.at(-1)?.number ?? 0}`),
    hears = (name, act) =>
      news.addEventListener(name, (event) => {
        act(JSON.parse(event.data));
        player.refresh();
      });
  for (const name of ["rounds", "between"]) hears(name, (content) => run.take(content));
  hears("violations", (violations) => run.take({ violations }));
  hears("proof", showProof);
  hears("lesson", showLesson);
  hears("gone", () => {
    news.close();
    player.lost = "ended";
  });
  news.onerror = news.onopen = ({ type }) => {
    player.lost = type === "error" ? "reconnecting" : "";
    player.ask();
  };
  $("write").onsubmit = async (event) => {
    event.preventDefault();
    const text = $("text").value;
    if (!text.trim()) return;
    $("text").value = "";
    const reply = await acts.post("messages", { text });
    if (!reply) $("text").value ||= text; // refused: nobody wants to type it again
    if (reply?.round) {
      run.take({ rows: reply.rows });
      player.follow(reply.round, text);
    }
  };
}
function lessonsMenu(lessons, from) {
  const play = (name) => {
    menu.close();
    acts.post("lesson", { op: "start", name });
  };
  const choices = lessons.map(([name, summary]) => [summary, () => play(name)]),
    box = from.getBoundingClientRect();
  menu.open("Play a lesson", choices, box.left, box.bottom + 6, from);
}
function offer(live, reply) {
  const button = (text, title, act) => $("orders").append(makeButton(text, act, { title })),
    order = (text, title, verb, ...words) => button(text, title, () => acts.order(verb, words)),
    hasLeader = !live.isForeign || run.rounds.some((round) => round.leader !== null);
  $("orders").hidden = false;
  $("orders").replaceChildren();
  if (hasLeader) order("Kill the leader", "The others elect a new one", "kill", "leader");
  order("Split the cluster", "The leader and some others are cut off from the majority", "partition", "minority");
  if (hasLeader)
    order(
      "Split the vote",
      "The leader dies while the links are slow, so several nodes stand for election at once",
      "split-vote",
    );
  order("Heal", "Start all nodes, and heal all faults", "recover");
  if (hasLeader) button("Lessons", "Six short ones, on this cluster", ({ target }) => lessonsMenu(live.lessons, target));
  if (reply.guests) {
    $("share").hidden = false;
    $("share").onclick = () => {
      const [size, path] = reply.code,
        svg = shape("svg", { viewBox: `0 0 ${size} ${size}`, role: "img", "aria-label": `A code for ${reply.guests}` });
      shape("path", { d: path, stroke: "#000", "stroke-width": 1 }, svg);
      $("picture").replaceChildren(svg);
      $("address").textContent = reply.guests;
      $("code").showModal();
    };
  }
}
