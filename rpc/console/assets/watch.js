// Repeats a denied check while its page is open, and tells the user as soon as the request would be granted.
import { h, setText, button } from './dom.js';
import { minute } from './format.js';
import { pause, post } from './api.js';
import { now } from './clock.js';
/** @import { App } from './app.js' */

const EVERY = 5000;

/** notify shows a browser notification, if the user allows that. @param {string} text */
function notify(text) {
  try {
    if (Notification.permission === 'granted') new Notification(text, { icon: 'icon.svg', tag: 'seat' }).addEventListener('click', () => window.focus());
  } catch { /* some browsers for phones have no such notifications */ }
}

/**
 * watcher offers to repeat a check.
 * @param {App} app @param {Api.POST['/v1/preview']['request']} asked @param {string} label @param {AbortSignal} signal ends the repetition
 * @param {() => void} granted
 */
export function watcher(app, asked, label, signal, granted) {
  const state = h('span');
  const start = button('Tell me when a seat is free', watch);

  async function watch() {
    start.hidden = true;
    setText(state, 'Keep this page open. The tab’s title tells you when a seat is free, and so does a notification if you allow it.');
    globalThis.Notification?.requestPermission();
    signal.addEventListener('abort', () => app.announce(''));
    app.announce(`Waiting for ${label}`);
    let free = false;
    while (!free && !signal.aborted) {
      await pause(EVERY);
      free = await post('/v1/preview', asked, signal).then((answer) => answer.granted, (err) => !app.explain(err));
    }
    if (signal.aborted) return;
    const news = `${label} was free at ${minute(now())}`;
    app.announce(news);
    notify(news);
    granted();
  }
  return h('p', { class: 'empty', role: 'status' }, start, state);
}
