// What makes the page live: news from the server, and orders to the cluster. A page that is a file has none of it.
const tip = {
  show(lines, x, y) {
    const box = $("tip"),
      stage = $("stage").getBoundingClientRect();
    box.replaceChildren(...lines.filter(Boolean).map((line, place) => make(place ? "div" : "strong", line)));
    box.hidden = false;
    box.style.left = `${Math.max(0, Math.min(stage.width - box.offsetWidth, x - stage.left + 14))}px`;
    box.style.top = `${Math.max(0, Math.min(stage.height - box.offsetHeight, y - stage.top + 16))}px`;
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
      const said = await answer.json();
      if (said.text && (!answer.ok || player.before)) player.notice(said.text);
      return answer.ok ? said : null;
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
    const box = $("menu"),
      stage = $("stage").getBoundingClientRect();
    this.opened = from;
    tip.hide();
    box.replaceChildren(
      make("p", title),
      ...choices.map(([name, act]) => {
        const one = make("button", name, { type: "button", role: "menuitem" });
        one.onclick = act;
        return one;
      }),
    );
    box.hidden = false;
    box.style.left = `${Math.max(0, Math.min(stage.width - box.offsetWidth, x - stage.left))}px`;
    box.style.top = `${Math.max(0, Math.min(stage.height - box.offsetHeight, y - stage.top))}px`;
    box.querySelector("button")?.focus();
  },
  close() {
    if (!$("menu").hidden) {
      $("menu").hidden = true;
      this.opened?.focus?.();
    }
  },
};
function nodeMenu(id, x, y, from) {
  const state = (acts.can ? run.at(run.end) : player.look)?.off.get(id),
    of = `Node ${id}`;
  if (!acts.can) {
    const look = player.look;
    tip.show(
      [
        of,
        state === "down"
          ? "is off"
          : state === "paused"
            ? "is frozen"
            : look.leader === id
              ? `leads term ${look.term}`
              : look.leader === null
                ? "waits for a leader"
                : `follows node ${look.leader}`,
      ],
      x,
      y,
    );
    return;
  }
  const choices =
    state === "down"
      ? [["Start it", () => acts.order("start", [id])]]
      : state === "paused"
        ? [
            ["Resume it", () => acts.order("unpause", [id])],
            ["Kill it", () => acts.order("kill", [id])],
          ]
        : [
            ["Kill it", () => acts.order("kill", [id])],
            ["Stop it gracefully", () => acts.order("stop", [id])],
            ["Freeze it", () => acts.order("pause", [id])],
            ["Set its clock 10 s ahead", () => acts.order("skew", [id])],
            ["Cut it off", () => acts.order("partition", [id])],
          ];
  menu.open(of, choices, x, y, from);
}
function linksMenu(links, x, y, from) {
  const names = links.map(([a, b]) => `${a}–${b}`).join(", "),
    is = links.some(([a, b]) => run.at(run.end).links.has(`${a}-${b}`));
  menu.open(
    links.length > 1 ? `${links.length} links: ${names}` : `The link ${names}`,
    [
      [
        links.length > 1 ? "Cut them" : "Cut it",
        () =>
          acts.order(
            "cut",
            links.map((link) => link.join("-")),
          ),
      ],
      [
        links.length > 1 ? "Slow them down by 100 ms" : "Slow it down by 100 ms",
        () =>
          acts.order(
            "delay",
            links.map((link) => link.join("-")),
          ),
      ],
      ...(is ? [["Heal all faults", () => acts.order("heal")]] : []),
    ],
    x,
    y,
    from,
  );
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
  const button = (text, op) => {
    const made = make("button", text, { type: "button" });
    made.onclick = () => {
      made.disabled = true;
      if (op === "do") player.awaitEffect();
      acts.post("lesson", { op });
    };
    return made;
  };
  box.replaceChildren(
    make("p", lesson.state === "done" ? `Look: ${lesson.look}` : lesson.words),
    make("code", `${lesson.number} of ${lesson.steps}   $ ${lesson.command}`),
  );
  if (lesson.output) box.append(make("pre", lesson.output));
  if (acts.can)
    box.append(
      ...(lesson.state === "ready"
        ? [button("Do it", "do")]
        : lesson.state === "done"
          ? [button(lesson.number < lesson.steps ? "Next step" : "Finish", "next")]
          : []),
      button("End", "end"),
    );
}

// --- the connection ---
function connect(live) {
  const hash = new URLSearchParams(location.hash.slice(1));
  if (hash.get("key")) {
    sessionStorage.setItem("votesync-key", hash.get("key"));
    history.replaceState(null, "", location.pathname);
  } // a projector shows the address
  acts.key = sessionStorage.getItem("votesync-key") ?? "";
  acts.post("hello", {}).then((said) => {
    acts.can = Boolean(said?.can);
    $("write").hidden = !said?.writes;
    if (acts.can) {
      offer(live, said);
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
  hears("rounds", ({ rows, end }) => {
    run.add(rows);
    run.arrange(end);
  });
  hears("between", ({ between, end }) => {
    run.happened(between);
    run.arrange(end);
  });
  hears("violations", (rows) => {
    run.broke(rows);
    run.arrange();
  });
  hears("proof", showProof);
  hears("lesson", showLesson);
  hears("gone", () => {
    news.close();
    player.lost = "ended";
  });
  news.onerror = () => {
    player.lost = "reconnecting";
    player.ask();
  };
  news.onopen = () => {
    player.lost = "";
    player.ask();
  };
  $("write").onsubmit = async (event) => {
    event.preventDefault();
    const text = $("text").value;
    if (!text.trim()) return;
    $("text").value = "";
    const said = await acts.post("messages", { text });
    if (!said) $("text").value ||= text; // refused: nobody wants to type it again
    if (said?.round) {
      run.add(said.rows);
      run.arrange();
      player.follow(said.round, text);
    }
  };
}
function offer(live, said) {
  const orders = $("orders"),
    button = (text, act, title) => {
      const made = make("button", text, { type: "button", title });
      made.onclick = act;
      orders.append(made);
      return made;
    };
  orders.hidden = false;
  orders.replaceChildren();
  const hasLeader = !live.isForeign || run.rounds.some((round) => round.leader !== null);
  if (hasLeader) button("Kill the leader", () => acts.order("kill", ["leader"]), "The others elect a new one");
  button(
    "Split the cluster",
    () => acts.order("partition", ["minority"]),
    "The leader and some others are cut off from the majority",
  );
  if (hasLeader)
    button(
      "Split the vote",
      () => acts.order("split-vote"),
      "The leader dies while the links are slow, so several nodes stand for election at once",
    );
  button("Heal", () => acts.order("recover"), "Start all nodes, and heal all faults");
  const lessons = button(
    "Lessons",
    () => {
      const box = lessons.getBoundingClientRect();
      menu.open(
        "Play a lesson",
        live.lessons.map(([name, summary]) => [
          summary,
          () => {
            menu.close();
            acts.post("lesson", { op: "start", name });
          },
        ]),
        box.left,
        box.bottom + 6,
        lessons,
      );
    },
    "Six short ones, on this cluster",
  );
  lessons.hidden = !hasLeader;
  if (said.guests) {
    $("share").hidden = false;
    $("share").onclick = () => {
      const [size, path] = said.code,
        svg = shape("svg", { viewBox: `0 0 ${size} ${size}`, role: "img", "aria-label": `A code for ${said.guests}` });
      shape("path", { d: path, stroke: "#000", "stroke-width": 1 }, svg);
      $("picture").replaceChildren(svg);
      $("address").textContent = said.guests;
      $("code").showModal();
    };
  }
}
