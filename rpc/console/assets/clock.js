// The time by the node's clock: the records are dated by it, and a viewer's may be hours off.

const TOLERANCE = 10_000; // a Date header has whole seconds, and takes time to arrive

let skew = 0;

export const now = () => Date.now() + skew;

/** @param {string | null} date the Date header of an answer that has just come */
export function setClock(date) {
  const off = Date.parse(date ?? '') - Date.now();
  skew = Math.abs(off) > TOLERANCE ? off : 0;
}
