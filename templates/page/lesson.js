// Lessons: a caption for each step. Its conclusion waits until the page has played what the step caused.
const lesson = {
  step: null,
  isPlayed: false,
  setStep(step) {
    this.step = step;
    this.isPlayed = false;
    this.draw();
  },
  // Called for each frame of the player.
  onFrame(scene, isOver) {
    if (this.step?.state !== "done" || this.isPlayed) return;
    const next = run.scenes[run.scenes.indexOf(scene) + 1];
    const hasMoreToPlay = next !== undefined && next.start <= this.step.until;
    this.isPlayed = scene.start > this.step.until || (isOver && !hasMoreToPlay);
    if (this.isPlayed) this.draw();
  },
  draw() {
    const { step } = this;
    const box = $("lesson");
    box.hidden = !step;
    document.body.classList.toggle("in-lesson", Boolean(step));
    filePanel.redraw();
    if (!step) return;
    const isConcluded = step.state === "failed" || this.isPlayed;
    box.dataset.state = step.state === "done" && !isConcluded ? "running" : step.state;
    box.replaceChildren(
      createElement("p", isConcluded ? step.conclusion : step.intro),
      createElement("code", `${step.number} of ${step.steps}   $ ${step.command}`),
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
  openMenu(lessons, from) {
    const start = (name) => {
      menu.close();
      server.post("lesson", { op: "start", name });
    };
    const box = from.getBoundingClientRect();
    const choices = lessons.map(([name, summary]) => [summary, () => start(name)]);
    menu.open("Play a lesson", choices, box.left, box.bottom + 6, from);
  },
};
