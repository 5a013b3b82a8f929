// Lessons: a caption for each step. Its conclusion waits until the page has played what the step caused.
// The globals that the scripts share are listed in dom.js.
const lesson = {
  // The current step, from the server: { number, steps (their count), intro, command, state }. `state` is "ready", "running",
  // "done" or "failed". A finished step adds `conclusion` and `output`; a done one `until`, the time at which its effect ends.
  step: null,
  hasShownEffect: false,
  setStep(step) {
    this.step = step;
    this.hasShownEffect = false;
    this.draw();
  },
  // Called for each frame of the player. The effect was shown once playback has passed `until`, or no earlier scene is left.
  onFrame(scene, isSceneOver) {
    if (this.step?.state !== "done" || this.hasShownEffect) return;
    const next = run.scenes[run.scenes.indexOf(scene) + 1];
    const hasMoreToPlay = next !== undefined && next.start <= this.step.until;
    this.hasShownEffect = scene.start > this.step.until || (isSceneOver && !hasMoreToPlay);
    if (this.hasShownEffect) this.draw();
  },
  draw() {
    const { step } = this;
    const box = $("lesson");
    box.hidden = !step;
    document.body.classList.toggle("in-lesson", Boolean(step));
    filePanel.redraw(); // the caption changes its height
    if (!step) return;
    const isConcluded = step.state === "failed" || this.hasShownEffect;
    box.dataset.state = step.state === "done" && !isConcluded ? "running" : step.state;
    box.replaceChildren(
      createElement("p", isConcluded ? step.conclusion : step.intro),
      createElement("code", `Step ${step.number} of ${step.steps}\n$ ${step.command}`),
    );
    if (isConcluded && step.output) box.append(createElement("pre", step.output));
    if (!server.isPresenter) return;
    if (step.state === "ready") box.append(this.createStepButton("Do it", "do"));
    else if (!isConcluded) box.append(createElement("button", "Watch …", { disabled: "" }));
    else if (step.state === "done")
      box.append(this.createStepButton(step.number < step.steps ? "Next step" : "Finish", "next"));
    box.append(this.createStepButton("End", "end"));
  },
  createStepButton(text, op) {
    return createButton(text, async ({ target }) => {
      target.disabled = true;
      const awaited = op === "do" ? player.awaitEffect() : null;
      await server.post("lesson", { op });
      player.stopAwaiting(awaited);
    });
  },
  openMenu(lessons, anchor) {
    const start = (name) => {
      menu.close();
      server.post("lesson", { op: "start", name });
    };
    const box = anchor.getBoundingClientRect();
    const choices = lessons.map(([name, summary]) => [summary, () => start(name)]);
    menu.open("Play a lesson", choices, box.left, box.bottom + 6, anchor);
  },
};
