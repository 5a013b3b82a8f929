// The caption: the sentence about the picture, or that of a lesson's step with its commands, output and buttons.

import { lesson } from "../control/lesson.js";
import { messages } from "../control/messages.js";
import { notice } from "../control/notice.js";
import { server } from "../control/server.js";
import { welcome } from "../control/welcome.js";
import { describePresent, describeScene, describeWaitingMessage, introduceCluster } from "../model/captions.js";
import { data } from "../model/data.js";
import { $, runOnce, setAttributes, setText, setVisible } from "./dom.js";
import { offersLessons } from "./header.js";

/** @import { LessonStep } from "../control/lesson.js" */
/** @import { Picture } from "../control/player.js" */

const BUTTON_TEXTS = { ready: "Do it", running: "Watch …", done: "Next step", failed: "End" };

/**
 * Return the sentence about a picture.
 * @param {Picture | null} picture
 */
function describePicture(picture) {
  if (!picture) return data.live ? "Reading the logs …" : "This run has nothing to show.";
  const { scene, snapshot } = picture;
  if (welcome.isShown && snapshot.canDecide && !snapshot.outlook) return introduceCluster(snapshot);
  if (!picture.isPresent) return describeScene(scene, snapshot);
  const waiting = messages.waiting.at(-1);
  if (waiting) return describeWaitingMessage(waiting.node, snapshot);
  const invitation = server.isPresenter ? "Write a message, or break something." : "";
  return describePresent(scene, snapshot, invitation).trim();
}

function goOnWithLesson() {
  const { state } = lesson;
  if (state === "ready") return lesson.control("do");
  if (state === "done") return lesson.control("next");
  if (state === "failed") return lesson.control("end");
  return Promise.resolve();
}

export const caption = {
  setUp() {
    const first = data.live?.lessons[0];
    $("first-lesson").onclick = () => runOnce($("first-lesson"), () => lesson.start(first?.name ?? ""));
    $("watch").onclick = () => {
      welcome.end();
      $("play").focus();
    };
    $("go-on").onclick = () => runOnce($("go-on"), goOnWithLesson);
    $("end-lesson").onclick = () => lesson.control("end");
  },

  /** @param {Picture | null} picture */
  draw(picture) {
    const urgent = notice.text || server.problem;
    setText($("say"), lesson.step ? lesson.sentence : urgent || describePicture(picture));
    setVisible($("offer"), welcome.isShown && picture && server.role !== "unknown");
    setVisible($("first-lesson"), server.isPresenter && offersLessons());
    // While a step runs, a smaller line follows the picture.
    const isPlaying = lesson.state === "running" && picture && !picture.isPresent;
    setText($("narration"), urgent || (isPlaying ? describePicture(picture) : ""));
    this.drawLesson(lesson.step);
  },

  /** @param {LessonStep | null} step */
  drawLesson(step) {
    const box = $("lesson");
    const begins = step && box.hidden;
    if (!step && box.matches(":focus-within")) document.getElementById("lessons")?.focus();
    setVisible(box, step);
    setVisible($("position"), step);
    setText($("intro"), step && lesson.state === "done" ? step.intro : ""); // the conclusion refers to it
    if (!step) return;
    const state = lesson.state ?? step.state;
    setAttributes(box, { "data-state": state });
    setText($("position"), `Step ${step.number} of ${step.steps} · ${step.title}`);
    setText($("command"), `$ ${step.command}`);
    setText($("output"), state === "running" ? "" : (step.evidence ?? ""));
    setText($("go-on"), state === "done" && step.number === step.steps ? "Finish" : BUTTON_TEXTS[state]);
    setVisible($("lesson-buttons"), server.isPresenter);
    setVisible($("end-lesson"), state !== "failed");
    if (begins) $("go-on").focus(); // so that Enter leads through the whole lesson
  },
};
