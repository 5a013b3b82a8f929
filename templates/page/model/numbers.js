// Small functions for numbers and for lists that are sorted by time.

/**
 * Limit a value to a range. If the limits contradict each other, the upper one applies.
 * @param {number} value
 * @param {number} low
 * @param {number} high
 */
export function clamp(value, low, high) {
  return Math.min(high, Math.max(low, value));
}

/**
 * Return the index of the first item that starts after `t`. The items are sorted by `start`.
 * @param {{ start: number }[]} items
 * @param {number} t
 */
export function indexAfter(items, t) {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (items[middle].start <= t) low = middle + 1;
    else high = middle;
  }
  return low;
}
