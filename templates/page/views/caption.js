// The caption: the sentence about the picture, or that of a lesson's step with its commands, output and buttons.

import { lesson } from "../control/lesson.js";
import { messages } from "../control/messages.js";
import { notice } from "../control/notice.js";
import { player } from "../control/player.js";
import { server } from "../control/server.js";
import { welcome } from "../control/welcome.js";
import { describePresent, describeScene, describeWaitingMessage, introduceCluster } from "../model/captions.js";
import { data } from "../model/data.js";
import { $, runOnce, setAttributes, setText, setVisible } from "./dom.js";
import { offersLessons } from "./header.js";

/** @import { LessonStep } from "../control/lesson.js" */
/** @import { Picture } from "../control/player.js" */

const BUTTON_TEXTS = { ready: "Do it", running: "Watch …", paused: "Go on", done: "Next step", failed: "End" };

/**
 * Return the sentence about a picture.
 * @param {Picture | null} picture
 */
function describePicture(picture) {
  if (server.connectionProblem && (!picture || picture.isPresent)) {
    const cause = server.connectionProblem === "ended" ? "has ended" : "does not answer";
    return `“votesync live” ${cause}. This is the last state that the page knows; the cluster may have changed since.`;
  }
  if (!picture) return data.live ? "Reading the logs …" : "This run has nothing to show.";
  const { scene, snapshot } = picture;
  if (welcome.isShown && snapshot.canDecide && !snapshot.outlook) return introduceCluster(snapshot);
  if (!picture.isPresent) return describeScene(scene, snapshot);
  const waiting = messages.waiting.at(-1);
  if (waiting) return describeWaitingMessage(waiting.node, snapshot);
  const invitation = server.isPresenter && !lesson.step ? "Write a message, or break something." : "";
  return describePresent(scene, snapshot, invitation).trim();
}

function pressLessonButton() {
  return runOnce($("go-on"), () => lesson.goOn());
}

/** Go forward, as a presenter's clicker asks: on with the lesson, or to the next stage of what was rewound or is playing. */
export function goForward() {
  const { picture } = player;
  const isRewound = picture && !picture.isPresent && !player.playing && lesson.state !== "paused";
  const isWaiting = player.pausesAtStages && lesson.step?.state === "running"; // the election is not complete yet
  if (isWaiting) return;
  if (!lesson.step || !server.isPresenter || isRewound || lesson.state === "running") player.goToStage(1);
  else pressLessonButton();
}

export const caption = {
  setUp() {
    const first = data.live?.lessons[0];
    $("first-lesson").onclick = () => runOnce($("first-lesson"), () => lesson.start(first?.name ?? ""));
    $("watch").onclick = () => {
      welcome.end();
      $("play").focus();
    };
    $("go-on").onclick = pressLessonButton;
    $("next-lesson").onclick = () => {
      $("go-on").focus();
      return runOnce($("go-on"), () => lesson.start(lesson.next?.name ?? ""));
    };
    $("end-lesson").onclick = () => lesson.control("end");
  },

  /** @param {Picture | null} picture */
  draw(picture) {
    const urgent = notice.text || server.problem;
    const isNewRefusal = notice.isRefusal && !$("caption").textContent.includes(notice.text);
    const isLessonLarge = lesson.step && lesson.describes(picture);
    if (isLessonLarge) setText($("say"), lesson.sentence);
    else setText($("say"), (!lesson.step && urgent) || describePicture(picture));
    setVisible($("offer"), welcome.isShown && picture && server.role !== "unknown");
    setVisible($("first-lesson"), server.isPresenter && offersLessons());
    setText($("narration"), urgent || (lesson.next ? `Next lesson: ${lesson.next.summary}` : ""));
    const step = lesson.findEarlierStep(picture) ?? lesson.step;
    // Above the picture's sentence or the conclusion, a smaller line recalls what the step is about.
    setText($("intro"), step && (!isLessonLarge || lesson.state === "done") ? step.intro : "");
    this.drawLesson(step);
    if (isNewRefusal) $("caption").scrollIntoView({ block: "nearest" }); // a phone may not show it beside the button
  },

  /** @param {LessonStep | null} step */
  drawLesson(step) {
    const box = $("lesson");
    const begins = step && box.hidden;
    if (!step && box.matches(":focus-within")) document.getElementById("lessons")?.focus();
    setVisible(box, step);
    setVisible($("position"), step);
    if (!step) return;
    const state = step === lesson.step ? (lesson.state ?? step.state) : "paused";
    setAttributes(box, { "data-state": state });
    setText($("position"), `Step ${step.number} of ${step.steps} · ${step.title}`);
    setText($("command"), `$ ${step.command}`);
    setText($("output"), state === "running" || state === "paused" ? "" : (step.evidence ?? ""));
    setText($("go-on"), state === "done" && step.number === step.steps ? "Finish" : BUTTON_TEXTS[state]);
    setVisible($("lesson-buttons"), server.isPresenter);
    setVisible($("next-lesson"), lesson.next);
    setVisible($("end-lesson"), state !== "failed" && !lesson.next);
    if (begins) $("go-on").focus(); // so that Enter leads through the whole lesson
  },
};
