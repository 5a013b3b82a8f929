// The shared file up to the moment that is shown, what is known of one round, and the proof.
const filePanel = {
  was: "",
  redraw() {
    this.was = "";
    player.ask();
  },
  draw(scene, film, ms) {
    const current = scene.kind === "round" ? scene : null,
      entered = current ? film.entered(ms) : 0;
    const place = current ? run.rounds.indexOf(current) : after(run.rounds, scene.start) - 1;
    const is = [place, current?.number, entered, run.rounds[place]?.number, acts.followed?.round].join();
    if (is === this.was) return;
    this.was = is;
    const room = Math.max(3, Math.floor($("entries").clientHeight / 28)),
      rows = [];
    for (let i = place; i >= 0 && rows.length < 2 * room; i--) {
      const round = run.rounds[i],
        isNew = round === current,
        lines = isNew ? round.lines.slice(0, this.shown(round, entered)) : round.lines;
      if (!isNew || entered === Infinity) rows.push(make("hr"));
      const left = (round.count ?? 0) - round.lines.length;
      if (left > 0 && round.lines.length && (!isNew || entered === Infinity))
        rows.push(make("p", `and ${left.toLocaleString("en")} more`));
      for (const line of [...lines].reverse()) rows.push(this.entry(round, line, isNew));
      const gap = i > 0 ? round.number - run.rounds[i - 1].number - 1 : 0;
      if (gap > 1) rows.push(make("p", `⋯ ${gap.toLocaleString("en")} more rounds`));
    }
    $("entries").replaceChildren(...rows.reverse());
  },
  shown(round, entered) {
    // by turns: who wrote turn k of the round, wrote the k-th run of messages of one node
    if (entered === Infinity) return round.lines.length;
    let turns = 0,
      last = null,
      count = 0;
    for (const [, node] of round.lines) {
      if (node !== last) {
        turns++;
        last = node;
      }
      if (turns > entered) break;
      count++;
    }
    return count;
  },
  entry(round, [line, node, session, text], isNew) {
    const sender = /^\d+$/.test(session) ? `client ${session}` : session.startsWith("send-") ? "" : session,
      isFollowed = acts.followed?.round === round.number && acts.followed.text.startsWith(text);
    return makeButton(
      [make("b", node, { title: `written through node ${node}` }), sender && make("i", sender), make("span", text)],
      () => explain(round, { line, node, session, text }),
      {
        title: line ? `Line ${line.toLocaleString("en")}: why is it here?` : "Why is it here?",
        class: `${isNew ? "new" : ""} ${isFollowed ? "mine" : ""}`,
      },
    );
  },
};

// Show the panel for details: a title, a button to close it, some paragraphs, and a list of [label, text, attributes].
function openDetail(title, paragraphs, rows) {
  const close = () => {
    $("detail").hidden = true;
    filePanel.redraw();
  };
  const items = rows.map(([label, text, attributes]) => make("li", [make("time", label), make("span", text)], attributes));
  $("detail").hidden = false;
  $("detail").replaceChildren(makeButton("Close", close), make("h3", title), ...paragraphs, make("ol", items));
  filePanel.redraw();
}

// Why is this message here? Go to its round, and list what each node logged of it, in order.
function explain(round, message) {
  presenter.stopFollowing();
  player.goTo(round);
  const broken = run.violations.filter((one) => one.round === round.number);
  const whose = message
    ? `${/^\d+$/.test(message.session) ? `Client ${message.session}` : message.session} sent it to node ${message.node}. It is in round ${round.number}${message.line ? `, line ${message.line.toLocaleString("en")}` : ""}. `
    : "";
  const why = `${whose}Within a round, messages are sorted by time. ${first(some(round.count ?? 0, "message"))}, proposed by node ${round.leader ?? "?"}, ${round.state} after ${lasted(round.end - round.start)}.`;
  openDetail(
    message ? `“${message.text}”` : `Round ${round.number}`,
    [...broken.map(({ rule, text }) => make("p", `✗ ${rule}: ${text}`, { class: "broken" })), make("p", why)],
    round.marks.map(([t, lane, , text]) => [lasted(Math.max(0, t)), `${run.lanes[lane]} ${text}`]),
  );
}

const VERDICTS = { PASS: "✓", FAIL: "✗" };
function showProof(proof) {
  if (!proof) return;
  const button = $("proof"),
    isNews = proof.verdict === "FAIL" && !button.classList.contains("broken");
  button.hidden = false;
  button.className = { PASS: "", FAIL: "broken" }[proof.verdict] ?? "open";
  button.textContent = `${VERDICTS[proof.verdict] ?? "…"} ${proof.text}`;
  button.onclick = () => {
    openDetail(
      proof.verdict === "FAIL" ? "A promise is broken" : "What was checked",
      [make("p", proof.before ?? ""), ...(proof.quotes ?? []).map(([place, text]) => make("pre", `${place}\n${text}`))],
      proof.rules.map(([status, rule, text]) => [
        VERDICTS[status] ?? "not checked",
        `${rule}: ${text}`,
        status === "FAIL" ? { class: "broken" } : {},
      ]),
    );
    player.nextViolation();
  };
  if (isNews) button.onclick();
}
