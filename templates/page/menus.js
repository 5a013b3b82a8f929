// Tooltips, and the menus of nodes and links.
function popUp(box, children, x, y) {
  box.replaceChildren(...children);
  box.hidden = false;
  box.style.left = 0; // or it would be measured with the room that it had last time
  box.style.left = `${Math.max(0, Math.min(innerWidth - box.offsetWidth, x))}px`;
  box.style.top = `${Math.max(0, Math.min(innerHeight - box.offsetHeight, y))}px`;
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
function describeNode(id, look) {
  const { term, leader, last, fault } = look.nodes[id];
  return [
    `Node ${id}: ${labelOf(id, look) || "running"}`,
    `Term ${term ?? "unknown"}, last round ${last ?? "unknown"}`,
    leader !== null && leader !== id && `Follows node ${leader}`,
    fault && `Fault: ${fault}`,
  ];
}
function nodeMenu(id, x, y, from) {
  if (!acts.can) {
    tip.show(describeNode(id, player.look), x, y);
    return;
  }
  const present = states.at(run.end);
  const process = present.nodes[id]?.process ?? "down";
  const choices = choicesOf(NODE_ORDERS[process] ?? NODE_ORDERS.running, [id]);
  const send = (cutsOff) => () => {
    menu.close();
    messages.sendTo(id, cutsOff);
  };
  if (process === "running") choices.unshift(["Send it a message", send(false)]);
  // A leader that is cut off steps down within a second, which is too soon for two clicks.
  if (process === "running" && present.leaders[0] === id) choices.push(["Cut it off, and send it a message", send(true)]);
  menu.open(`Node ${id}`, choices, x, y, from);
}
function linksMenu(links, x, y, from) {
  const words = links.map((link) => link.join("-")),
    [title, them] = links.length > 1 ? [`${links.length} links:`, "them"] : ["The link", "it"],
    orders = { cut: `Cut ${them}`, delay: `Slow ${them} down by 100 ms` };
  if (words.some((link) => link in states.at(run.end).links)) orders.heal = "Heal all faults";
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
  tip.hide();
  const dot = ring.dots.find(({ g }) => g.contains(event.target));
  if (dot) {
    presenter.stopFollowing();
    player.toggle(false);
    tip.show(describeMessage(dot.arrow, player.scene), event.clientX, event.clientY);
    return;
  }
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
  if (event.key !== "Enter" || !(node || link)) return;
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
