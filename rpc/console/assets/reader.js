// Reading a part of the page from the API, and saying so when it is empty, old or not for this role.
import { h, say, mark, READING } from './dom.js';
import { minute } from './format.js';
import { now } from './clock.js';
/** @import { App } from './app.js' */

/**
 * reader asks one question at a time. draw shows an answer and returns the line that stands below it.
 * @template T
 * @param {App} app
 * @param {{call: Api.Call, what: string, ask(): Promise<T>, draw(answer: T): string}} source
 * @param {HTMLElement[]} parts what draw fills
 */
export function reader(app, { call, what, ask, draw }, ...parts) {
  const body = h('div', { hidden: true }, parts);
  const note = h('p', { class: 'empty', role: 'status', text: READING });
  let shown = { address: '', at: 0 };
  let busy = false;
  let again = false;

  /** @param {string} text */
  function remark(text, wrong = false) {
    say(note, text);
    note.classList.toggle('error', wrong);
  }

  async function read() {
    const address = location.hash;
    mark(body, 'aria-busy', address !== shown.address);
    let answer;
    try {
      answer = await ask();
    } catch (err) {
      body.hidden = address !== shown.address; // old rows must not stand under a new search
      remark(`${body.hidden ? 'Not shown now' : `As it was at ${minute(shown.at)}`}: ${app.explain(err)}`, true);
      return;
    } finally {
      mark(body, 'aria-busy', false);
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
      remark(app.notFor(what));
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
