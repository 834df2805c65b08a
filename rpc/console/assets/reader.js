// Loads one part of the page from the API, and shows a message if the result is empty, stale or not allowed for the
// user's role.
import { h, setText, setAttr, LOADING } from './dom.js';
import { minute } from './format.js';
import { now } from './clock.js';
/** @import { App } from './app.js' */

/**
 * reader runs one request at a time. draw renders the response and returns the message to show below it.
 * @template T
 * @param {App} app
 * @param {{call: Api.Call, what: string, ask(): Promise<T>, draw(answer: T): string}} source
 * @param {HTMLElement[]} parts the elements that draw fills in
 */
export function reader(app, { call, what, ask, draw }, ...parts) {
  const body = h('div', { hidden: true }, parts);
  const note = h('p', { class: 'empty', role: 'status', text: LOADING });
  let shown = { address: '', at: 0 };
  let busy = false;
  let again = false;

  /** @param {string} text */
  function remark(text, wrong = false) {
    setText(note, text);
    note.classList.toggle('error', wrong);
  }

  async function read() {
    const address = location.hash;
    setAttr(body, 'aria-busy', address !== shown.address);
    let answer;
    try {
      answer = await ask();
    } catch (err) {
      body.hidden = address !== shown.address; // do not show the previous search's rows as results of a new search
      remark(`${body.hidden ? 'Could not load the data' : `Refresh failed (last updated at ${minute(shown.at)})`}: ${app.explain(err)}`, true);
      return;
    } finally {
      setAttr(body, 'aria-busy', false);
    }
    if (address !== location.hash) {
      again = body.isConnected;
      return;
    }
    shown = { address, at: now() };
    body.hidden = false;
    remark(draw(answer));
  }

  async function load() {
    if (!app.may(call)) {
      remark(app.deniedMessage(what));
      return;
    }
    again = busy;
    if (busy) return;
    busy = true;
    await read().finally(() => { busy = false; });
    if (again) await load();
  }
  return { el: h('div', null, body, note), load, remark };
}
