// Loads one part of the page from the API, and shows a message if the result is empty, incomplete or stale. If the
// user may not read that part, its card is hidden.
import { h, setMessage, setAttr, LOADING } from './dom.js';
import { minute } from './format.js';
import { now } from './clock.js';
import { coverageNotice, lacking } from './coverage.js';
/** @import { App } from './app.js' */

/**
 * reader runs one request at a time. It aborts that request if the filters change or the user leaves the page. draw
 * renders the response and returns the message to show below it.
 * @template {object} T
 * @param {App} app
 * @param {{call: Api.Call, ask(signal: AbortSignal): Promise<T>, draw(answer: T): string}} source
 * @param {HTMLElement[]} parts the elements that draw fills in
 */
export function reader(app, { call, ask, draw }, ...parts) {
  const covered = coverageNotice();
  const body = h('div', { hidden: true }, covered.el, parts);
  const note = h('p', { class: 'empty', role: 'status', text: LOADING });
  let shown = { address: '', at: 0 };
  /** @type {{address: string, stop: AbortController, signal: AbortSignal, again: boolean} | undefined} */
  let running;

  /** @param {string} text */
  function remark(text, wrong = false) {
    setMessage(note, text);
    note.classList.toggle('error', wrong);
  }

  /** @param {string} address @param {AbortSignal} signal */
  async function read(address, signal) {
    const changed = address !== shown.address;
    setAttr(body, 'aria-busy', changed);
    if (changed && !note.matches('.error')) remark(LOADING);
    let answer;
    try {
      answer = await ask(signal);
    } catch (err) {
      if (signal.aborted) return;
      setAttr(body, 'aria-busy', false);
      body.hidden = changed; // do not show the previous search's rows as results of a new search
      remark(`${changed ? 'Could not load the data' : `Refresh failed (last updated at ${minute(shown.at)})`}: ${app.explain(err)}`, true);
      return;
    }
    if (signal.aborted) return;
    shown = { address, at: now() };
    setAttr(body, 'aria-busy', false);
    body.hidden = false;
    const { coverage } = /** @type {{coverage?: Api.Coverage}} */ (answer);
    covered.set(app.isClient && coverage ? { ...coverage, gaps: lacking(coverage), external_gaps: [] } : coverage); // debug logs mean nothing to an end user
    const message = draw(answer);
    if (!signal.aborted) remark(message); // draw may have started to load another page
  }

  async function load() {
    if (!app.may(call)) return;
    const address = location.hash;
    if (running?.address === address && !running.signal.aborted) {
      running.again = true;
      return;
    }
    running?.stop.abort();
    const stop = new AbortController();
    const run = { address, stop, signal: AbortSignal.any([stop.signal, app.leaving]), again: false };
    running = run;
    await read(address, run.signal).finally(() => { if (running === run) running = undefined; });
    if (run.again && !run.signal.aborted) await load();
  }
  return { el: h('div', { 'data-forbidden': !app.may(call) }, body, note), load, remark };
}
