// Confirmation dialogs, which are shown before every change.
import { h, setText, setMessage, setAttr, button, report, fail, morph, LOADING } from './dom.js';
import { Problem } from './api.js';
import { affected, drawEffects, exceeds } from './effects.js';
import { PREVIEWS, followed } from './follow.js';
/** @import { App } from './app.js' */
/** @import { Child } from './dom.js' */

/** @typedef {import('./effects.js').Effects & {yes?: string, danger?: boolean}} Loaded the part of a confirmation that depends on the cluster */

/**
 * @typedef {object} Question
 * @property {string} id
 * @property {string} title
 * @property {string} yes
 * @property {string} [no]
 * @property {boolean} [danger]
 * @property {(signal: AbortSignal) => Promise<Loaded | string>} [load] returns a message instead if there is nothing to do, as after a
 *   change whose response was lost
 * @property {HTMLElement[]} [inputs] the fields that load depends on
 * @property {(loaded: Loaded) => Promise<string | {outcome: string, next(): unknown}>} run makes the change, and returns a message
 *   about the result. next opens the following step, once this dialog has closed.
 */

const CONFLICT = 409;
const EXACT_QUESTIONS = 2; // how often any further program is a reason to ask again, because a busy site always has one
const CHANGED = 'Nothing was changed yet, because the effects are no longer the same. Check them, and confirm again.';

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

/** outcomeOf joins the sentences of a result. @param {string} outcome @param {string[]} more */
const outcomeOf = (outcome, more = []) => (more.length ? [outcome.replace(/\.?$/, '.'), ...more].join(' ') : outcome);

/**
 * confirm opens a confirmation dialog with the focus on its first field, or on the cancel button if it has no fields.
 * It cannot be confirmed before it has loaded, or canceled while it saves. After a failure it keeps the user's input, and the
 * step can be repeated. It loads again while it is open and just before the change, and asks again if that reveals something new.
 * @param {App} app @param {Question} question @param {Child[]} kids
 */
export function confirm(app, question, ...kids) {
  const { id, title, no = 'Cancel', load, run } = question;
  const places = drawEffects({});
  const fields = h('fieldset', { class: 'contents' }, places[0], kids, places[1]);
  const progress = h('p', { class: 'progress', role: 'status' });
  const wrong = h('p', { class: 'error', role: 'alert' });
  const decline = button(no, () => el.close());
  const retry = button('Try again', () => { setText(wrong, ''); decline.focus(); prepare(); });
  const accept = h('button', { type: 'submit' });
  const form = h('form', null, fields, h('div', { class: 'foot' }, progress, wrong, h('div', { class: 'buttons' }, decline, retry, accept)));
  const el = modal(id, title, form);
  let loading = new AbortController();
  /** @type {Loaded} */
  let shown = {};
  let agreed = shown; // what the dialog showed when it last asked; a later update may be out of view
  let asked = 0;
  /** @type {string[] | undefined} who is affected if an attempt without a response has made the change */
  let attempted;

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
  function show(content) {
    shown = content;
    for (const [i, parts] of drawEffects(content).entries()) morph(places[i], parts);
    setText(accept, content.yes ?? question.yes);
    accept.className = content.danger ?? question.danger ? 'danger' : 'main';
  }

  /**
   * reload shows the current effects. It returns false if it was superseded, or if there is nothing to do.
   * @param {(message: string) => void} [idle] is called in that case
   */
  async function reload(idle = (message) => finish(outcomeOf(message, attempted))) {
    loading.abort();
    loading = new AbortController();
    const { signal } = loading;
    const content = await load?.(signal).catch((err) => { if (!signal.aborted) throw err; });
    if (signal.aborted) return false;
    if (typeof content === 'string') idle(content);
    else show(content ?? {});
    return typeof content !== 'string';
  }

  async function prepare() {
    show({});
    enter(load ? 'loading' : 'unsaved');
    try {
      if (!load || !await reload()) return;
      agreed = shown;
      enter('unsaved');
    } catch (err) {
      enter('unloaded');
      setMessage(wrong, `Could not check what this would change: ${app.explain(err)}`);
    }
  }

  // A failure here changes nothing, because save loads again.
  async function follow() {
    const stayOpen = (/** @type {string} */ message) => show({ warnings: [message] });
    if (!accept.disabled) await reload(attempted ? undefined : stayOpen).catch((err) => app.explain(err));
  }

  /** @param {string} outcome */
  function finish(outcome) {
    close(el);
    report(outcome);
    app.refresh();
  }

  /** @param {string} message */
  function stay(message) {
    enter('failed');
    decline.focus();
    fail(wrong, message);
  }

  async function save() {
    setText(wrong, '');
    enter('saving');
    try {
      if (!await reload()) return;
      if (exceeds(shown, agreed, asked < EXACT_QUESTIONS)) {
        agreed = shown;
        asked++;
        stay(CHANGED);
        el.scrollTop = 0;
        return;
      }

      attempted = affected(shown);
      const result = await run(shown);
      finish(outcomeOf(typeof result === 'string' ? result : result.outcome, attempted));
      if (typeof result !== 'string') result.next();
    } catch (err) {
      stay(`Request failed: ${app.explain(err)}`);
      if (err instanceof Problem && !err.unanswered) attempted = undefined;
      if (load && err instanceof Problem && err.status === CONFLICT) prepare();
      app.refresh(); // a request that failed may still have made its change
    }
  }

  afterwards(el, () => loading.abort());
  for (const input of question.inputs ?? []) input.addEventListener('change', prepare);
  accept.addEventListener('click', (e) => { if (e.detail > 1) e.preventDefault(); }); // a double click must not answer a second question
  form.addEventListener('submit', (e) => {
    e.preventDefault();
    if (!accept.disabled) save();
  });
  prepare();
  if (load) followed(form, PREVIEWS, follow)();
  /** @type {HTMLElement} */ (form.querySelector('input:not([type=checkbox]), select') ?? decline).focus();
  return el;
}
