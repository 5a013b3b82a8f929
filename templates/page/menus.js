// Tooltips, and the menus of nodes and links.
function showPopup(box, children, x, y) {
  box.replaceChildren(...children);
  box.hidden = false;
  box.style.left = 0; // otherwise its width would be limited by its previous position
  box.style.left = `${Math.max(0, Math.min(innerWidth - box.offsetWidth, x))}px`;
  box.style.top = `${Math.max(0, Math.min(innerHeight - box.offsetHeight, y))}px`;
}
const tooltip = {
  show(lines, x, y) {
    const rows = lines.filter(Boolean).map((line, index) => createElement(index === 0 ? "strong" : "div", line));
    showPopup($("tip"), rows, x + 14, y + 16);
  },
  hide() {
    $("tip").hidden = true;
  },
};

// --- menus of nodes and links ---
const menu = {
  opener: null, // the element that gets the focus back
  open(title, choices, x, y, opener) {
    this.opener = opener;
    tooltip.hide();
    showPopup(
      $("menu"),
      [createElement("p", title), ...choices.map(([name, onClick]) => createButton(name, onClick, { role: "menuitem" }))],
      x,
      y,
    );
    $("menu").querySelector("button")?.focus();
  },
  close() {
    if (!$("menu").hidden) {
      $("menu").hidden = true;
      this.opener?.focus?.();
    }
  },
};
const NODE_ACTIONS = {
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
if (data.live?.isForeign) delete NODE_ACTIONS.running.skew;
// Turn { command: label } into the [label, handler] pairs of a menu.
const toChoices = (actions, args) =>
  Object.entries(actions).map(([command, label]) => [label, () => server.runAction(command, args)]);
function describeNode(id, snapshot) {
  const { term, leader, last, votedFor, fault } = snapshot.nodes[id];
  const indexes = indexesOf(leader, id, snapshot);
  return [
    `Node ${id}: ${nodeLabel(id, snapshot) || "running"}`,
    !data.isCustom && `Term ${term ?? "unknown"}, last round ${last ?? "unknown"}`,
    leader !== null && leader !== id && `Follows node ${leader}`,
    votedFor !== null && `Voted for node ${votedFor} in this term`,
    indexes && `At node ${leader}: match index ${indexes.match}, next index ${indexes.next}`,
    snapshot.held.includes(id) && "Its election timer is held",
    fault && `Fault: ${fault}`,
  ];
}
function openNodeMenu(id, x, y, from) {
  if (!server.isPresenter) {
    tooltip.show(describeNode(id, player.snapshot), x, y);
    return;
  }
  const present = states.at(run.end);
  const process = present.nodes[id]?.process ?? "down";
  const choices = toChoices(NODE_ACTIONS[process] ?? NODE_ACTIONS.running, [id]);
  const send = (cutsOff) => () => {
    menu.close();
    messages.sendTo(id, cutsOff);
  };
  if (process === "running" && data.live.takesMessages) choices.unshift(["Send it a message", send(false)]);
  if (process === "running" && !data.live.isForeign) choices.push(...toChoices({ timeout: "Make it time out now" }, [id]));
  // A leader that is cut off steps down within a second, which is too soon for two clicks.
  if (process === "running" && present.leaders[0] === id) choices.push(["Cut it off, and send it a message", send(true)]);
  menu.open(`Node ${id}`, choices, x, y, from);
}
// Open the menu for some links, each given as [node, node].
function openLinksMenu(links, x, y, from) {
  const names = links.map((link) => link.join("-"));
  const title = links.length > 1 ? `${links.length} links:` : "The link";
  const them = links.length > 1 ? "them" : "it";
  const actions = { cut: `Cut ${them}`, delay: `Slow ${them} down by 100 ms` };
  if (names.some((name) => name in states.at(run.end).links)) actions["heal-links"] = "Heal all links";
  menu.open(`${title} ${links.map((link) => link.join("–")).join(", ")}`, toChoices(actions, names), x, y, from);
}

// --- input on the ring: clicks, keys, and a line that is dragged across links to select them ---
const MIN_CUT_LENGTH = 24; // pixels; a shorter line counts as a click
let cutLine = null;

// Return on which side of the line from a to b a point lies: -1, 0 or 1.
const sideOf = ([ax, ay], [bx, by], [x, y]) => Math.sign((bx - ax) * (y - ay) - (by - ay) * (x - ax));
const segmentsCross = (a, b, c, d) => sideOf(a, b, c) !== sideOf(a, b, d) && sideOf(c, d, a) !== sideOf(c, d, b);
const nodesOfLink = (element) => element.dataset.link.split("-").map(Number);

function positionInRing(event) {
  const box = ring.svg.getBoundingClientRect();
  return [event.clientX - box.left, event.clientY - box.top];
}

// Return the links that a line crosses, or the link that was clicked.
function findSelectedLinks({ from, to, target }) {
  if (Math.hypot(to[0] - from[0], to[1] - from[1]) > MIN_CUT_LENGTH) {
    const crossed = [...ring.links.values()].filter(({ a, b }) =>
      segmentsCross(from, to, ring.positions[a], ring.positions[b]),
    );
    return crossed.map(({ a, b }) => [a, b]);
  }
  const clicked = target.closest(".link");
  return clicked ? [nodesOfLink(clicked)] : [];
}

ring.svg.addEventListener("pointerdown", (event) => {
  menu.close();
  tooltip.hide();
  const dot = ring.dots.find(({ g }) => g.contains(event.target));
  if (dot) {
    presenter.stopFollowing();
    player.setPlaying(false);
    tooltip.show(describeMessage(dot.arrow, player.scene), event.clientX, event.clientY);
    return;
  }
  if (!server.isPresenter || event.target.closest(".node")) return;
  const position = positionInRing(event);
  cutLine = {
    from: position,
    to: position,
    element: createShape("line", { class: "cut-line" }, ring.svg),
    target: event.target,
  };
  ring.svg.setPointerCapture(event.pointerId);
});
ring.svg.addEventListener("pointermove", (event) => {
  if (!cutLine) return;
  cutLine.to = positionInRing(event);
  setEnds(cutLine.element, cutLine.from, cutLine.to);
});
ring.svg.addEventListener("pointerup", (event) => {
  if (!cutLine) return;
  const links = findSelectedLinks(cutLine);
  cutLine.element.remove();
  cutLine = null;
  if (links.length) openLinksMenu(links, event.clientX, event.clientY);
});
ring.svg.addEventListener("click", (event) => {
  const node = event.target.closest(".node");
  if (node) openNodeMenu(Number(node.dataset.node), event.clientX, event.clientY, node);
});
ring.svg.addEventListener("keydown", (event) => {
  const node = event.target.closest(".node");
  const link = event.target.closest(".link");
  if (event.key !== "Enter" || !(node || link)) return;
  event.preventDefault();
  event.stopPropagation();
  const box = event.target.getBoundingClientRect();
  const x = box.left + box.width / 2;
  const y = box.top + box.height / 2;
  if (node) openNodeMenu(Number(node.dataset.node), x, y, node);
  else openLinksMenu([nodesOfLink(link)], x, y, link);
});
document.addEventListener("pointerdown", (event) => {
  if (!event.target.closest("#menu, #ring")) menu.close();
  if (!event.target.closest("#ring")) tooltip.hide();
});
