// Messages that are written on the page: the form, and those that still wait.
const messages = {
  all: [],
  own: new Set(), // the ids of this tab's messages whose outcome it has not shown yet
  unsent: [], // typed, but the server has not answered yet
  get waiting() {
    return [...this.all.filter(({ state }) => state === "waiting"), ...this.unsent];
  },
  async send(text, node, cutsOff = false) {
    const draft = { text, node, cutsOff };
    this.unsent.push(draft);
    this.draw();
    const reply = await acts.post("messages", draft);
    this.unsent = this.unsent.filter((other) => other !== draft);
    if (reply) this.own.add(reply.id);
    this.take(this.all);
    return Boolean(reply);
  },
  take(all) {
    this.all = all;
    for (const { id, state, round, text, reason } of all) {
      if (state === "waiting" || !this.own.delete(id)) continue;
      if (state === "written" && round) player.follow(round, text);
      else player.notice(state === "written" ? `“${text}” is written.` : reason, 8000);
    }
    this.draw();
  },
  draw() {
    const rows = this.waiting.map(({ text, node }) =>
      make("li", [make("i", node === null ? "sending" : `waits at node ${node}`), make("span", text)]),
    );
    $("waiting").replaceChildren(...rows.slice(-3));
    filePanel.redraw();
  },
  // Offer the present members as recipients.
  offerNodes() {
    const { members } = states.at(run.end);
    const select = $("recipient");
    if (select.dataset.members === members.join()) return;
    const chosen = select.value;
    select.dataset.members = members.join();
    select.replaceChildren(new Option("any node", ""), ...members.map((id) => new Option(`node ${id}`, id)));
    select.value = members.map(String).includes(chosen) ? chosen : "";
  },
  // Send what is typed, or else a line that names the node.
  sendTo(node, cutsOff) {
    const text = $("text").value.trim() ? $("text").value : `Hello, node ${node}`;
    $("text").value = "";
    return this.send(text, node, cutsOff);
  },
};

$("write").onsubmit = async (event) => {
  event.preventDefault();
  const text = $("text").value;
  if (!text.trim()) return;
  $("text").value = "";
  const node = $("recipient").value === "" ? null : Number($("recipient").value);
  if (!(await messages.send(text, node))) $("text").value ||= text; // refused: nobody wants to type it again
};
