// Keeps the scroll position of each entry in the browser's history. The browser would restore it too early, while the previous
// section is still shown.
import { byId } from './dom.js';

const SAVE_AFTER = 100; // milliseconds; browsers limit how often a page may change its history
let restoring = false;

export function keepScrollPositions() {
  history.scrollRestoration = 'manual';
  let timer = 0;
  const save = () => { if (!restoring) history.replaceState({ top: scrollY }, ''); };
  addEventListener('scroll', () => {
    clearTimeout(timer);
    timer = setTimeout(save, SAVE_AFTER);
  });
  addEventListener('click', save, true); // a link may follow the scrolling at once
  addEventListener('popstate', () => clearTimeout(timer));
}

/** @returns {number | undefined} the position of the current entry, unless that is new */
export const savedScroll = () => history.state?.top;

/**
 * restoreScroll scrolls to a position, and does so again while the page loads, until it is complete or the user acts.
 * @param {number} top @param {AbortSignal} leaving
 */
export function restoreScroll(top, leaving) {
  const acted = new AbortController();
  const done = new AbortController();
  const untouched = AbortSignal.any([leaving, acted.signal]);
  const signal = AbortSignal.any([untouched, done.signal]);
  // The position belongs to the complete page, so the browser must not adjust it for content that arrives late.
  const { style } = document.documentElement;
  style.overflowAnchor = 'none';
  untouched.addEventListener('abort', () => style.removeProperty('overflow-anchor'));
  const growth = new ResizeObserver(() => {
    scrollTo(0, top);
    if (scrollY >= top - 1 && !document.querySelector('main [aria-busy=true]')) done.abort();
  });
  restoring = true;
  signal.addEventListener('abort', () => {
    growth.disconnect();
    restoring = false;
  });
  for (const type of ['wheel', 'pointerdown', 'keydown']) addEventListener(type, () => acted.abort(), { signal: untouched, passive: true });
  growth.observe(byId('main'));
}
