// Messages that are typed on the page: the form, and the list of those that are still waiting.
const messages = {
  all: [],
  own: new Map(), // this tab's messages whose outcome it has not shown yet: by id, the effect that is awaited, or null
  unsent: [], // typed, but the server has not answered yet
  get waiting() {
    return [...this.all.filter(({ state }) => state === "waiting"), ...this.unsent];
  },
  async send(text, node, cutsOff = false) {
    const draft = { text, node, cutsOff };
    this.unsent.push(draft);
    this.draw();
    const awaited = cutsOff ? player.awaitEffect() : null;
    const reply = await server.post("messages", draft);
    this.unsent = this.unsent.filter((other) => other !== draft);
    if (reply) this.own.set(reply.id, awaited);
    else player.stopAwaiting(awaited);
    this.update(this.all);
    return Boolean(reply);
  },
  update(all) {
    this.all = all;
    for (const { id, state, round, text, reason } of all) {
      if (state === "waiting" || !this.own.has(id)) continue;
      player.stopAwaiting(this.own.get(id));
      this.own.delete(id);
      if (state === "written" && round) player.showOwnMessage(round, text);
      else player.showNotice(state === "written" ? `“${text}” is written.` : reason, 8000);
    }
    this.draw();
  },
  draw() {
    const rows = this.waiting.map(({ text, node }) =>
      createElement("li", [
        createElement("i", node === null ? "sending" : `waits at node ${node}`),
        createElement("span", text),
      ]),
    );
    $("waiting").replaceChildren(...rows.slice(-3));
    filePanel.redraw();
  },
  // Offer the current members as recipients.
  updateRecipients() {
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
  const isAccepted = await messages.send(text, node);
  if (!isAccepted) $("text").value ||= text; // so that it need not be typed again
};
