// The current time on the node's clock. Usage records carry the node's timestamps, and the browser's clock may be
// hours off.

const TOLERANCE = 10_000; // ignore smaller differences: the Date header has only whole seconds and takes time to arrive

let skew = 0;

export const now = () => Date.now() + skew;

/** @param {string | null} date the Date header of a response that has just arrived */
export function setClock(date) {
  const off = Date.parse(date ?? '') - Date.now();
  skew = Math.abs(off) > TOLERANCE ? off : 0;
}
