// Helpers for HTML, SVG and canvas elements.
//
// All scripts of the page share one scope; SCRIPTS in analysis/timeline/page.py has their order. The main globals:
//   data, run (run.js)     the JSON in the page, and the rounds and events built from it
//   player (player.js)     plays the run scene by scene; a scene is one round or one event, such as an election
//   states (states.js)     the state of the cluster at any time
//   server (live.js)       the connection to `votesync live`; only the presenter's page may control the cluster
// Times are in microseconds on the time axis of the run, unless a name says otherwise.
const $ = (id) => document.getElementById(id);

// Limit a value to a range. If the limits contradict each other, the upper one applies.
const clamp = (value, low, high) => Math.min(high, Math.max(low, value));

function setAttributes(element, attributes) {
  for (const name in attributes) element.setAttribute(name, attributes[name]);
  return element;
}

// Change a text only if it differs, so that screen readers do not repeat it in every frame.
function setText(id, text) {
  if ($(id).textContent !== text) $(id).textContent = text;
}

// Create an HTML element. Its content is a text, or a list of texts and elements.
function createElement(tag, content = [], attributes) {
  const element = setAttributes(document.createElement(tag), attributes);
  element.append(...[content].flat());
  return element;
}

function createButton(content, onClick, attributes) {
  const button = createElement("button", content, { type: "button", ...attributes });
  button.onclick = onClick;
  return button;
}

// --- SVG ---
const SVG_NAMESPACE = $("ring").namespaceURI;

// Create an SVG element, and append it to `parent` if there is one.
function createShape(tag, attributes, parent, text) {
  const element = setAttributes(document.createElementNS(SVG_NAMESPACE, tag), attributes);
  if (text !== undefined) element.textContent = text;
  parent?.append(element);
  return element;
}

function setEnds(line, [x1, y1], [x2, y2]) {
  setAttributes(line, { x1, y1, x2, y2 });
}

// --- canvas ---
const COLOR_NAMES = ["background", "text", "soft", "line", "ballot", "vote", "write", "fault", "gold", "bad", "off", "focus"];
const colors = {}; // the CSS variables of the current theme, which a canvas cannot use directly

function readColors() {
  const style = getComputedStyle(document.documentElement);
  for (const name of COLOR_NAMES) colors[name] = style.getPropertyValue(`--${name}`).trim();
}

// Give a canvas the resolution of the screen. Return its size and its context, which both use CSS pixels.
function fitCanvas(canvas) {
  const ratio = devicePixelRatio || 1;
  const width = canvas.clientWidth;
  const height = canvas.clientHeight;
  canvas.width = width * ratio;
  canvas.height = height * ratio;
  const context = canvas.getContext("2d");
  context.setTransform(ratio, 0, 0, ratio, 0, 0);
  return { width, height, context };
}

function drawLine(context, style, [x1, y1], [x2, y2]) {
  Object.assign(context, style);
  context.beginPath();
  context.moveTo(x1, y1);
  context.lineTo(x2, y2);
  context.stroke();
}
