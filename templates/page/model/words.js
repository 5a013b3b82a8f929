// Numbers, times and lists as text.

import { data } from "./data.js";
import { run } from "./run.js";

const NUMBERS = ["no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve"];

/** @param {number} count */
export function spellNumber(count) {
  return NUMBERS[count] ?? count.toLocaleString("en");
}

/** @param {string} text */
export function capitalize(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/**
 * @param {number} count
 * @param {string} noun
 */
export function countText(count, noun) {
  return `${spellNumber(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Join those of the texts that are not empty.
 * @param {...(string | false | undefined)} texts
 */
export function joinWords(...texts) {
  return texts.filter(Boolean).join(" ");
}

/**
 * Return the services of the nodes, or "" if they are called by their numbers.
 * @param {(number | null)[]} nodes
 */
function nameServices(nodes) {
  const names = nodes.map((id) => (id === null ? "" : data.services[id]));
  if (!names.every(Boolean)) return "";
  return [names.slice(0, -1).join(", "), names.at(-1)].filter(Boolean).join(" and ");
}

/**
 * Name nodes at the start of a sentence. The name of a service keeps its spelling.
 * @param {(number | null)[]} nodes
 */
export function nameSubject(nodes) {
  return nameServices(nodes) || capitalize(nameNodes(nodes));
}

/** @param {(number | null)[]} nodes */
export function nameNodes(nodes) {
  const services = nameServices(nodes);
  if (services) return services;
  if (nodes.length === 1) return `node ${nodes[0]}`;
  return `nodes ${nodes.slice(0, -1).join(", ")} and ${nodes.at(-1)}`;
}

/**
 * Format a time of the run. That of custom nodes is in seconds, as `votesync grade` prints it.
 * @param {number} us
 */
export function formatClock(us) {
  if (data.isCustom && !data.live) return `${((us - data.zero) / 1e6).toFixed(6)} s`;
  return new Date((run.began + us / 1e6) * 1000).toLocaleTimeString("en-GB");
}

/** @param {number} value */
function withThreeDigits(value) {
  if (value < 9.995) return value.toFixed(2);
  if (value < 99.95) return value.toFixed(1);
  return value.toFixed(0);
}

/**
 * Format microseconds with three digits, as the command line does.
 * @param {number} us
 * @returns {string}
 */
export function formatDuration(us) {
  if (us < 0) return `−${formatDuration(-us)}`;
  if (us < 1000) return `${Math.round(us)} µs`;
  if (us < 999500) return `${withThreeDigits(us / 1e3)} ms`;
  return `${withThreeDigits(us / 1e6)} s`;
}
