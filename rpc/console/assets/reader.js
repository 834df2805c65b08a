// Loads one part of the page from the API and keeps it up to date. It shows a message if the result is empty, incomplete or stale.
// If the user may not read that part, its card is hidden.
import { h, setMessage, setAttr, LOADING } from './dom.js';
import { minute } from './format.js';
import { REPORT } from './api.js';
import { now } from './clock.js';
import { coverageNotice } from './coverage.js';
import { LISTS, REPORTS, followed } from './follow.js';
/** @import { App } from './app.js' */

/**
 * reader runs one request at a time. It aborts that request if the filters change or the user leaves the page. draw
 * renders the response and returns the message to show below it.
 * @template {object} T
 * @param {App} app
 * @param {object} source
 * @param {Api.Call} source.call
 * @param {(signal: AbortSignal) => Promise<T>} source.ask
 * @param {(answer: T) => string} source.draw
 * @param {HTMLElement[]} [source.outside] the elements elsewhere on the page that show the response, such as a total in a heading
 * @param {HTMLElement[]} parts the elements that draw fills in
 */
export function reader(app, { call, ask, draw, outside = [] }, ...parts) {
  const covered = coverageNotice();
  const body = h('div', { hidden: true }, covered.el, parts);
  const note = h('p', { class: 'empty', role: 'status', text: LOADING });
  const el = h('div', { 'data-forbidden': !app.may(call) }, body, note);
  /** @type {{address: string, visit: AbortSignal, at: number} | undefined} */
  let shown;
  /** @type {{key: string, stop: AbortController, signal: AbortSignal, again: boolean} | undefined} */
  let running;
  /** @type {Element | null | undefined} the element that had the focus when an error hid it */
  let focused;

  /** @param {string} text */
  function remark(text, wrong = false) {
    setMessage(note, text);
    note.classList.toggle('error', wrong);
  }

  /** @param {string} address @param {AbortSignal} signal @returns {Promise<boolean>} false if there is no response */
  async function read(address, signal) {
    const previous = shown?.address === address && !shown.visit.aborted ? shown : undefined;
    if (!previous) {
      setAttr(body, 'aria-busy', true);
      for (const part of outside) setAttr(part, 'data-stale', 'other');
      if (!note.matches('.error')) remark(LOADING);
    }

    let answer;
    try {
      answer = await ask(signal);
    } catch (err) {
      if (signal.aborted) return false;
      if (body.contains(document.activeElement)) focused = document.activeElement;
      setAttr(body, 'aria-busy', false);
      for (const part of [body, ...outside]) setAttr(part, 'data-stale', previous ? 'old' : 'other');
      remark(`${previous ? `Refresh failed (last updated at ${minute(previous.at)})` : 'Could not load the data'}: ${app.explain(err)}`, true);
      return false;
    }
    if (signal.aborted) return false;

    shown = { address, visit: app.leaving, at: now() };
    setAttr(body, 'aria-busy', false);
    for (const part of [body, ...outside]) setAttr(part, 'data-stale', false);
    body.hidden = false;
    if (focused instanceof HTMLElement && document.activeElement === document.body) focused.focus({ preventScroll: true });
    focused = undefined;
    const { coverage } = /** @type {{coverage?: Api.Coverage}} */ (answer);
    covered.set(coverage);
    const message = draw(answer);
    if (!signal.aborted) remark(message); // draw may have started to load another page
    return true;
  }

  /** @returns {Promise<boolean>} */
  async function load() {
    if (!app.may(call)) return true;
    const key = `${app.link.outages} ${location.hash}`; // a request from before an outage may never end
    if (running?.key === key && !running.signal.aborted) {
      running.again = true;
      return true;
    }

    running?.stop.abort();
    const stop = new AbortController();
    const run = { key, stop, signal: AbortSignal.any([stop.signal, app.leaving]), again: false };
    running = run;
    const loaded = await read(location.hash, run.signal).finally(() => { if (running === run) running = undefined; });
    return run.again && !run.signal.aborted ? load() : loaded;
  }
  return { el, load: followed(el, REPORT.test(call.split(' ')[1]) ? REPORTS : LISTS, load), remark };
}
