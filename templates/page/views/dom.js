// Helpers for HTML and SVG elements.

/** @typedef {Record<string, string | number>} Attributes */
/** @typedef {string | Node | (string | Node)[]} Content */
/** @typedef {[number, number]} Point */

const SVG_NAMESPACE = document.querySelector("svg")?.namespaceURI ?? null; // so that the page names no address

/**
 * Return the element of page.html that has this id and this class.
 * @template {Element} Type
 * @param {string} id
 * @param {new () => Type} type
 */
export function findElement(id, type) {
  const element = document.getElementById(id);
  if (!(element instanceof type)) throw new Error(`The page has no ${type.name} with the id ${id}.`);
  return element;
}

/**
 * Return the HTML element that has this id.
 * @param {string} id
 */
export function $(id) {
  return findElement(id, HTMLElement);
}

/**
 * Return the nearest element around the target of an event that matches a selector, or null.
 * @param {Event} event
 * @param {string} selector
 * @returns {HTMLElement | SVGElement | null}
 */
export function closestTo(event, selector) {
  return event.target instanceof Element ? event.target.closest(selector) : null;
}

/**
 * Set those attributes that differ, since views call this for every frame.
 * @param {Element} element
 * @param {Attributes} attributes
 */
export function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (element.getAttribute(name) !== String(value)) element.setAttribute(name, String(value));
  }
}

/**
 * Change a text only if it differs, so that screen readers do not repeat it in every frame.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * @param {Element} element
 * @param {unknown} isVisible
 */
export function setVisible(element, isVisible) {
  element.toggleAttribute("hidden", !isVisible);
}

/**
 * @param {string} tag
 * @param {Content} [content]
 * @param {Attributes} [attributes]
 */
export function createElement(tag, content = [], attributes = {}) {
  const element = document.createElement(tag);
  setAttributes(element, attributes);
  element.append(...[content].flat());
  return element;
}

/**
 * @param {Content} content
 * @param {(button: HTMLElement) => unknown} onClick
 * @param {Attributes} [attributes]
 */
export function createButton(content, onClick, attributes = {}) {
  const button = createElement("button", content, { type: "button", ...attributes });
  button.onclick = () => onClick(button);
  return button;
}

/**
 * Run the action of a button unless it is still running. A button that is really disabled would lose the focus.
 * @param {HTMLElement} button
 * @param {() => Promise<unknown>} action
 */
export async function runOnce(button, action) {
  if (button.hasAttribute("aria-disabled")) return;
  button.setAttribute("aria-disabled", "true");
  await action();
  button.removeAttribute("aria-disabled");
}

/**
 * Move the focus among some elements if the key is Up or Down, and keep other handlers from getting that key.
 * @param {KeyboardEvent} event
 * @param {(HTMLElement | SVGElement)[]} elements
 */
export function moveFocusByKey(event, elements) {
  if (event.key !== "ArrowUp" && event.key !== "ArrowDown") return;
  event.preventDefault();
  event.stopPropagation();
  const index = elements.findIndex((element) => element.matches(":focus"));
  const next = event.key === "ArrowDown" ? (index + 1) % elements.length : Math.max(0, index) - 1;
  elements.at(next)?.focus({ preventScroll: true });
}

/**
 * Create an SVG element, and append it to `parent` if there is one.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {Element | null} [parent]
 * @param {string | number} [text]
 */
export function createShape(tag, attributes, parent = null, text = "") {
  const element = /** @type {SVGElement} */ (document.createElementNS(SVG_NAMESPACE, tag));
  setAttributes(element, attributes);
  element.textContent = String(text);
  parent?.append(element);
  return element;
}

/**
 * @param {SVGElement} line
 * @param {Point} from
 * @param {Point} to
 */
export function setEnds(line, [x1, y1], [x2, y2]) {
  setAttributes(line, { x1, y1, x2, y2 });
}

/**
 * Return the point at a share of the way from one point to another.
 * @param {Point} from
 * @param {Point} to
 * @param {number} share
 * @returns {Point}
 */
export function movePoint([x1, y1], [x2, y2], share) {
  return [x1 + (x2 - x1) * share, y1 + (y2 - y1) * share];
}
