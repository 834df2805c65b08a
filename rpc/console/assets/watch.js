// Repeats a denied check while the tab is open, and tells the user as soon as the request would be granted.
import { h, setText, button, report } from './dom.js';
import { minute } from './format.js';
import { post } from './api.js';
import { now } from './clock.js';
/** @import { App } from './app.js' */
/** @typedef {{asked: Api.POST['/v1/preview']['request'], label: string}} Watched */

const EVERY = 5000;
const WATCHED = 'seatkeeper-watched';
const START = 'Tell me when a seat is free';
const CANCEL = 'Cancel the wait';
/** @type {Watched | undefined} */
let current;
/** @type {(() => void) | undefined} ends the pause of the current wait */
let wake;

/** notify shows a browser notification, if the user allows that. @param {string} text */
function notify(text) {
  try {
    if (Notification.permission === 'granted') new Notification(text, { icon: 'icon.svg', tag: 'seat' }).addEventListener('click', () => window.focus());
  } catch { /* some browsers for phones have no such notifications */ }
}

/**
 * watch repeats a check until it succeeds or another one replaces it, whichever page is shown.
 * @param {App} app @param {Watched} watched
 */
async function watch(app, watched) {
  endWatch();
  current = watched;
  sessionStorage.setItem(WATCHED, JSON.stringify(watched));
  app.announce(`Waiting for ${watched.label}`);
  let free = false;
  while (!free) {
    await new Promise((resolve) => {
      wake = () => resolve(undefined);
      setTimeout(resolve, EVERY);
    });
    if (current !== watched) return false;
    free = await post('/v1/preview', watched.asked).then((answer) => answer.granted, (err) => !app.explain(err));
    if (current !== watched) return false;
  }
  endWatch();
  const news = `${watched.label} was free at ${minute(now())}`;
  app.announce(news);
  app.leaving.addEventListener('abort', () => current || app.announce(''));
  report(news);
  notify(news);
  return true;
}

export function endWatch() {
  current = undefined;
  sessionStorage.removeItem(WATCHED);
  wake?.();
}

/** @param {App} app */
function cancelWatch(app) {
  endWatch();
  app.announce('');
  report('This tab no longer waits for a seat.');
}

/** resumeWatch continues the wait that this tab had before it was reloaded. @param {App} app */
export function resumeWatch(app) {
  const saved = sessionStorage.getItem(WATCHED);
  if (saved) watch(app, JSON.parse(saved));
}

/** currentWait shows this tab's wait, if there is one, with a button that cancels it. @param {App} app */
export function currentWait(app) {
  const state = h('span');
  const cancel = button(CANCEL, () => cancelWatch(app));
  const el = h('p', { class: 'empty', hidden: true }, state, ' ', cancel);
  function update() {
    el.hidden = !current;
    setText(state, current ? `This tab is waiting for ${current.label}, without a place in the queue.` : '');
  }
  return { el, update };
}

/** watcher offers to repeat a check. @param {App} app @param {Watched['asked']} asked @param {string} label @param {() => unknown} granted */
export function watcher(app, asked, label, granted) {
  const state = h('span');
  const toggle = button(START, async () => {
    if (toggle.textContent === CANCEL) {
      cancelWatch(app);
      return;
    }
    const replaced = current ? ` This replaces the wait for ${current.label}.` : '';
    setText(toggle, CANCEL);
    setText(state, `Keep this tab open. Its title tells you when a seat is free, and so does a notification if you allow it.${replaced}`);
    globalThis.Notification?.requestPermission();
    if (await watch(app, { asked, label })) granted();
    setText(toggle, START);
    setText(state, '');
  });
  return h('p', { class: 'empty', role: 'status' }, toggle, ' ', state);
}
