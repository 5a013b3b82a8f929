// The side panel: the shared file up to the moment that is shown, the details of one round, and the verdict of `verify`.
// The globals that the scripts share are listed in dom.js.
const ENTRY_HEIGHT = 28; // pixels

const filePanel = {
  drawnKey: "", // identifies what is drawn, so that most frames can skip drawing
  redraw() {
    this.drawnKey = "";
    player.requestFrame();
  },
  draw(scene, animation, ms) {
    const current = scene.kind === "round" ? scene : null;
    const writtenTurns = current ? animation.countWrittenTurns(ms) : 0;
    const lastIndex = current ? run.rounds.indexOf(current) : indexAfter(run.rounds, scene.start) - 1;
    const key = [lastIndex, current?.number, writtenTurns, run.rounds[lastIndex]?.number, player.ownMessage?.round].join();
    if (key === this.drawnKey) return;
    this.drawnKey = key;

    const visibleRows = Math.max(3, Math.floor($("entries").clientHeight / ENTRY_HEIGHT));
    const rows = []; // from the bottom up; twice as many as fit, since separators are lower than entries
    for (let index = lastIndex; index >= 0 && rows.length < 2 * visibleRows; index--) {
      const round = run.rounds[index];
      const isNew = round === current;
      // Infinity means that the round is fully written. `lines` is only a sample of its `count` messages.
      if (!isNew || writtenTurns === Infinity) {
        if (!data.isCustom) rows.push(createElement("hr"));
        const omitted = (round.count ?? 0) - round.lines.length;
        if (omitted > 0 && round.lines.length) rows.push(createElement("p", `and ${omitted.toLocaleString("en")} more`));
      }
      const lineCount = isNew ? this.countWrittenLines(round, writtenTurns) : round.lines.length;
      for (const line of round.lines.slice(0, lineCount).reverse()) rows.push(this.createEntry(round, line, isNew));
      const previous = run.rounds[index - 1];
      // Rounds without messages have numbers too, so only the positions in the file tell whether something is left out.
      if (previous?.bytes && round.bytes && previous.bytes[1] < round.bytes[0]) {
        rows.push(createElement("p", `⋯ ${(round.bytes[0] - previous.bytes[1]).toLocaleString("en")} bytes are left out`));
      }
    }
    $("entries").replaceChildren(...rows.reverse());
  },
  // Return how many messages of a round are in the file after some turns. A turn writes consecutive messages of one node.
  countWrittenLines(round, writtenTurns) {
    if (data.isCustom) return writtenTurns;
    let turns = 0;
    let previousNode = null;
    let count = 0;
    for (const [, node] of round.lines) {
      if (node !== previousNode) {
        turns++;
        previousNode = node;
      }
      if (turns > writtenTurns) break;
      count++;
    }
    return count;
  },
  createEntry(round, [line, node, session, text], isNew) {
    const sender = nameSender(session);
    // The text of an entry may be shortened.
    const isOwn = player.ownMessage?.round === round.number && player.ownMessage.text.startsWith(text);
    const content = [
      createElement("b", node, { title: `written through node ${node}` }),
      sender && createElement("i", sender),
      createElement("span", text),
    ];
    return createButton(content, () => explainRound(round, { line, node, session, text }), {
      title: line ? `Line ${line.toLocaleString("en")}: why is it here?` : "Why is it here?",
      class: `${isNew ? "new" : ""} ${isOwn ? "mine" : ""}`,
    });
  },
};

const isClientNumber = (session) => /^\d+$/.test(session);

// Return the label of a session in the list of messages. Sessions of `votesync send` have random names, and get none.
function nameSender(session) {
  if (isClientNumber(session)) return `client ${session}`;
  return session.startsWith("send-") ? "" : session;
}

// Show the panel for details: a title, a button to close it, some paragraphs, and a list of [label, text, attributes].
function openDetail(title, paragraphs, rows) {
  const close = () => {
    $("detail").hidden = true;
    filePanel.redraw();
  };
  const items = rows.map(([label, text, attributes]) =>
    createElement("li", [createElement("time", label), createElement("span", text)], attributes),
  );
  $("detail").hidden = false;
  $("detail").dataset.shows = "";
  $("detail").replaceChildren(
    createButton("Close", close),
    createElement("h3", title),
    ...paragraphs,
    createElement("ol", items),
  );
  filePanel.redraw();
}

// Go to a round, and list in order what each node logged about it. `message` is the one that was clicked, if any.
function explainRound(round, message) {
  presenter.stopFollowing();
  player.goTo(round);
  if (data.isCustom) {
    if (message)
      openDetail(`“${message.text}”`, [createElement("p", `Node ${message.node} wrote it, in line ${message.line}.`)], []);
    return;
  }
  const sentences = [];
  if (message) {
    const sender = isClientNumber(message.session) ? `Client ${message.session}` : message.session;
    const line = message.line ? `, line ${message.line.toLocaleString("en")}` : "";
    sentences.push(`${sender} sent it to node ${message.node}.`, `It is in round ${round.number}${line}.`);
  }
  const size = capitalize(countText(round.count ?? 0, "message"));
  sentences.push(
    "Within a round, messages are sorted by time.",
    `${size}, proposed by node ${round.leader ?? "?"}, ${round.state} after ${formatDuration(round.end - round.start)}.`,
  );
  const violations = run.violations
    .filter((violation) => violation.round === round.number)
    .map(({ rule, text }) => createElement("p", `✗ ${rule}: ${text}`, { class: "broken" }));
  openDetail(
    message ? `“${message.text}”` : `Round ${round.number}`,
    [...violations, createElement("p", sentences.join(" "))],
    round.events.map(([t, lane, _kind, text]) => [formatDuration(Math.max(0, t)), `${run.lanes[lane]} ${text}`]),
  );
}

const VERDICT_SYMBOLS = { PASS: "✓", FAIL: "✗" };

// Show the result of `verify` on its button. A new failure opens the details at once.
function showVerdict(result) {
  if (!result) return;
  const button = $("proof");
  const isNewFailure = result.verdict === "FAIL" && !button.classList.contains("broken");
  button.hidden = false;
  // "open" is the style for a verdict that is inconclusive or out of date.
  button.className = { PASS: "", FAIL: "broken" }[result.verdict] ?? "open";
  button.textContent = `${VERDICT_SYMBOLS[result.verdict] ?? "…"} ${result.text}`;
  button.onclick = () => openVerdictDetail(result);
  if (!$("detail").hidden && $("detail").dataset.shows === "verdict") drawVerdictDetail(result);
  if (isNewFailure) openVerdictDetail(result);
}

function openVerdictDetail(result) {
  drawVerdictDetail(result);
  player.nextViolation(); // does nothing if there is none
}

function drawVerdictDetail(result) {
  const title = result.verdict === "FAIL" ? "A promise is broken" : "What was checked";
  const quotes = (result.quotes ?? []).map(([source, text]) => createElement("pre", `${source}\n${text}`));
  const rows = result.rules.map(([status, rule, text]) => [
    VERDICT_SYMBOLS[status] ?? "not checked",
    `${rule}: ${text}`,
    status === "FAIL" ? { class: "broken" } : {},
  ]);
  // `before` is the last verdict, if it is out of date.
  openDetail(title, [createElement("p", result.before ?? ""), ...quotes], rows);
  $("detail").dataset.shows = "verdict";
}
