// Confirmation dialogs, which are shown before every change.
import { h, setText, setMessage, setAttr, button, report, LOADING } from './dom.js';
import { Problem } from './api.js';
/** @import { App } from './app.js' */
/** @import { Child } from './dom.js' */

/**
 * @typedef {object} Loaded the part of a confirmation that depends on the cluster
 * @property {Child[]} body is shown above the dialog's other content
 * @property {string} [yes]
 * @property {boolean} [danger]
 */

/**
 * @typedef {object} Question
 * @property {string} id
 * @property {string} title
 * @property {string} yes
 * @property {string} [no]
 * @property {boolean} [danger]
 * @property {(signal: AbortSignal) => Promise<Loaded | string>} [load] returns a message instead if there is nothing to confirm
 * @property {HTMLElement[]} [inputs] the fields that load depends on
 * @property {() => Promise<string | {outcome: string, next(): unknown}>} run makes the change, and returns a message about the result.
 *   next opens the following step, once this dialog has closed.
 */

const CONFLICT = 409;

/** @type {Record<string, string>} */
const PROGRESS = { loading: LOADING, saving: 'Saving…' };

/** @returns {NodeListOf<HTMLDialogElement>} */
const questions = () => document.querySelectorAll('dialog.question');

/** @param {HTMLDialogElement} dialog */
const isLocked = (dialog) => dialog.hasAttribute('data-locked');

addEventListener('beforeunload', (e) => { if ([...questions()].some(isLocked)) e.preventDefault(); });

/** lock keeps Escape and a navigation from closing a dialog. @param {HTMLDialogElement} dialog */
export function lock(dialog, locked = true) { setAttr(dialog, 'data-locked', locked); }

/** close closes a dialog, even a locked one. @param {HTMLDialogElement} dialog */
export function close(dialog) {
  lock(dialog, false);
  dialog.close();
}

/** guard keeps a dialog open while it is locked. A browser lets a page refuse only the first Escape. @param {HTMLDialogElement} dialog */
export function guard(dialog) {
  dialog.addEventListener('cancel', (e) => { if (isLocked(dialog)) e.preventDefault(); });
  dialog.addEventListener('close', () => { if (isLocked(dialog) && dialog.isConnected) dialog.showModal(); });
}

/** afterwards calls a function when a dialog has closed and stays closed. @param {HTMLDialogElement} dialog @param {() => unknown} next */
export function afterwards(dialog, next) {
  dialog.addEventListener('close', () => { if (!dialog.open) next(); });
}

/** modal shows a dialog, which is removed when it closes. @param {string} id @param {string} title @param {Child[]} kids */
export function modal(id, title, ...kids) {
  const el = h('dialog', { id, class: 'question', 'aria-label': title }, h('h2', { text: title }), kids);
  guard(el);
  afterwards(el, () => el.remove());
  document.body.append(el);
  el.showModal();
  return el;
}

// cancelDialogs has the effect of Escape, so that the next step of a flow still follows.
export function cancelDialogs() {
  for (const dialog of questions()) if (!isLocked(dialog)) dialog.close();
}

// removeDialogs ends all flows.
export function removeDialogs() {
  for (const dialog of questions()) dialog.remove();
}

/**
 * confirm opens a confirmation dialog with the focus on its first field, or on the cancel button if it has no fields.
 * It cannot be confirmed before it has loaded, or canceled while it saves. After a failure it keeps the user's input, and the
 * step can be repeated. A conflict means that the dialog is outdated, so it loads again.
 * @param {App} app @param {Question} question @param {Child[]} kids
 */
export function confirm(app, question, ...kids) {
  const { id, title, no = 'Cancel', load, run } = question;
  const loaded = h('div', { class: 'contents' });
  const fields = h('fieldset', { class: 'contents' }, loaded, kids);
  const progress = h('p', { class: 'progress', role: 'status' });
  const wrong = h('p', { class: 'error', role: 'alert' });
  const decline = button(no, () => el.close());
  const retry = button('Try again', () => { setText(wrong, ''); decline.focus(); prepare(); });
  const accept = h('button', { type: 'submit' });
  const form = h('form', null, fields, progress, wrong, h('div', { class: 'buttons' }, decline, retry, accept));
  const el = modal(id, title, form);
  let loading = new AbortController();

  /** @param {'loading' | 'unloaded' | 'unsaved' | 'saving' | 'failed'} state */
  function enter(state) {
    el.dataset.state = state;
    lock(el, state === 'saving');
    setText(progress, PROGRESS[state]);
    fields.disabled = decline.disabled = state === 'saving';
    accept.disabled = state !== 'unsaved' && state !== 'failed';
    retry.hidden = state !== 'unloaded';
  }

  /** @param {Loaded} content */
  function show({ body, yes = question.yes, danger = question.danger }) {
    loaded.replaceChildren(...body.flatMap((kid) => kid || []));
    setText(accept, yes);
    accept.className = danger ? 'danger' : 'main';
  }

  async function prepare() {
    loading.abort();
    loading = new AbortController();
    const { signal } = loading;
    show({ body: [] });
    enter(load ? 'loading' : 'unsaved');
    if (!load) return;

    try {
      const content = await load(signal);
      if (signal.aborted) return;
      if (typeof content === 'string') {
        finish(content);
        return;
      }
      show(content);
      enter('unsaved');
    } catch (err) {
      if (signal.aborted) return;
      enter('unloaded');
      setMessage(wrong, `Could not check what this would change: ${app.explain(err)}`);
    }
  }

  /** @param {string} outcome */
  function finish(outcome) {
    close(el);
    report(outcome);
  }

  async function save() {
    setText(wrong, '');
    enter('saving');

    try {
      const result = await run();
      finish(typeof result === 'string' ? result : result.outcome);
      if (typeof result !== 'string') result.next();
    } catch (err) {
      enter('failed');
      decline.focus();
      setMessage(wrong, `Request failed: ${app.explain(err)}`);
      if (load && err instanceof Problem && err.status === CONFLICT) prepare();
    }
    app.refresh(); // a request that failed may still have made its change
  }

  afterwards(el, () => loading.abort());
  for (const input of question.inputs ?? []) input.addEventListener('change', prepare);
  form.addEventListener('submit', (e) => {
    e.preventDefault();
    if (!accept.disabled) save();
  });
  prepare();
  /** @type {HTMLElement} */ (form.querySelector('input:not([type=checkbox]), select') ?? decline).focus();
  return el;
}
