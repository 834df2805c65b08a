// Reloads the parts of the page that the status frames do not keep up to date.
import { byId } from './dom.js';

// The shortest pauses between two loads of a part, in milliseconds.
export const LISTS = 5000;
export const REPORTS = 15_000;

const REST = 10; // a part pauses for this many times as long as it took to load, so that a slow report does not occupy a node

/** @type {WeakMap<Element, () => void>} */
const parts = new WeakMap();

/**
 * followed makes a part reload for as long as it is on the page. It returns the function that loads the part at once.
 * @param {Element} el @param {number} pause
 * @param {() => Promise<unknown>} load returns false if it has failed, so that it is repeated soon
 */
export function followed(el, pause, load) {
  let due = Infinity;
  let running = 0;

  async function timed() {
    const start = performance.now();
    running++;
    const result = await load().finally(() => { running--; });
    const end = performance.now();
    due = end + (result === false ? LISTS : Math.max(pause, REST * (end - start)));
  }

  el.setAttribute('data-followed', '');
  parts.set(el, () => { if (!running && performance.now() >= due) timed(); });
  return timed;
}

export function reloadDueParts() {
  for (const el of byId('main').querySelectorAll('[data-followed]')) parts.get(el)?.();
}
