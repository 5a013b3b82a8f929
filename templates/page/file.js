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
    const row = make("button", undefined, {
      type: "button",
      title: line ? `Line ${line.toLocaleString("en")}: why is it here?` : "Why is it here?",
    });
    const isClient = /^\d+$/.test(session);
    const sender = isClient ? `client ${session}` : session.startsWith("send-") ? "" : session;
    row.append(
      make("b", node, { title: `written through node ${node}` }),
      ...(sender ? [make("i", sender)] : []),
      make("span", text),
    );
    row.className = `${isNew ? "new" : ""} ${acts.followed?.round === round.number && acts.followed.text.startsWith(text) ? "mine" : ""}`;
    row.onclick = () => {
      player.goTo(round);
      explain(round, { line, node, session, text });
    };
    return row;
  },
};

// Show the panel for details, empty but for its title and a button to close it.
function openDetail(title) {
  const box = $("detail"),
    close = make("button", "Close", { type: "button" });
  close.onclick = () => {
    box.hidden = true;
    filePanel.redraw();
  };
  box.hidden = false;
  box.replaceChildren(close, make("h3", title));
  return box;
}

// Why is this message here? What each node logged of its round, in order.
function explain(round, message) {
  const box = openDetail(message ? `“${message.text}”` : `Round ${round.number}`),
    list = make("ol");
  for (const broken of run.violations)
    if (broken.round === round.number) box.append(make("p", `✗ ${broken.rule}: ${broken.text}`, { class: "broken" }));
  const whose = message
    ? `${/^\d+$/.test(message.session) ? `Client ${message.session}` : message.session} sent it to node ${message.node}. It is in round ${round.number}${message.line ? `, line ${message.line.toLocaleString("en")}` : ""}. `
    : "";
  box.append(
    make(
      "p",
      `${whose}Within a round, messages are sorted by time. ${first(some(round.count ?? 0, "message"))}, proposed by node ${round.leader ?? "?"}, ${round.state} after ${lasted(round.end - round.start)}.`,
    ),
    list,
  );
  for (const [t, lane, , text] of round.marks) {
    const row = make("li");
    row.append(make("time", lasted(Math.max(0, t))), make("span", `${run.lanes[lane]} ${text}`));
    list.append(row);
  }
  filePanel.redraw();
}

function showProof(proof) {
  if (!proof) return;
  const button = $("proof"),
    isNews = proof.verdict === "FAIL" && !button.classList.contains("broken");
  button.hidden = false;
  button.className = { PASS: "", FAIL: "broken" }[proof.verdict] ?? "open";
  button.textContent = `${proof.verdict === "PASS" ? "✓" : proof.verdict === "FAIL" ? "✗" : "…"} ${proof.text}`;
  button.onclick = () => {
    const box = openDetail(proof.verdict === "FAIL" ? "A promise is broken" : "What was checked"),
      list = make("ol");
    for (const [place, text] of proof.quotes ?? []) box.append(make("pre", `${place}\n${text}`));
    box.append(list);
    for (const [status, rule, text] of proof.rules) {
      const row = make("li", undefined, status === "FAIL" ? { class: "broken" } : {});
      row.append(
        make("time", status === "PASS" ? "✓" : status === "FAIL" ? "✗" : "not checked"),
        make("span", `${rule}: ${text}`),
      );
      list.append(row);
    }
    if (run.violations.length) player.nextViolation();
    filePanel.redraw();
  };
  if (isNews) button.onclick();
}
