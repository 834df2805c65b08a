// Reloads the parts of the page that the status frames do not keep up to date.

// The shortest pauses between two loads of a part, in milliseconds.
export const PREVIEWS = 3000;
export const LISTS = 5000;
export const REPORTS = 15_000;

export const REST = 10; // a report or a preview pauses for this many times as long as it takes to load, so that it does not occupy a node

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
  let took = 0; // the previous load

  async function timed() {
    const start = performance.now();
    running++;
    const result = await load().finally(() => { running--; });
    const end = performance.now();
    const usual = pause !== LISTS ? Math.min(took, end - start) : 0; // one slow response says nothing about the report
    took = end - start;
    due = end + (result === false ? LISTS : Math.max(pause, REST * usual));
  }

  el.setAttribute('data-followed', '');
  parts.set(el, () => { if (!running && performance.now() >= due) timed(); });
  return timed;
}

export function reloadDueParts() {
  for (const el of document.querySelectorAll('[data-followed]')) parts.get(el)?.();
}
