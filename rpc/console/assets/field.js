// A text field that is saved in place, without a dialog. It says so whenever its text is not the stored value.
import { h, setText, setAttr, report } from './dom.js';
import { Problem } from './api.js';
/** @import { App } from './app.js' */

const STATES = { '': '', unsaved: 'Press Enter to save', saving: 'Saving…', failed: 'Saving failed' };

/**
 * savedField saves a field on Enter, or when the user leaves it. Text that could not be saved stays, so that it can be corrected or
 * sent again. Escape or an empty field restores the stored value.
 * @param {App} app @param {HTMLInputElement} input @param {string} what the name of the value in a message
 * @param {(text: string) => Promise<void>} save
 */
export function savedField(app, input, what, save) {
  const mark = h('span', { class: 'save-state', role: 'status' });
  /** @type {keyof typeof STATES} */
  let state = '';
  let stored = '';
  let saves = Promise.resolve(); // they run in turn, so that the last text wins

  /** @param {typeof state} next */
  function enter(next) {
    state = next;
    setText(mark, STATES[state]);
    setAttr(mark, 'data-state', state || null);
    setAttr(input, 'aria-invalid', state === 'failed' && 'true');
    if (!state) input.value = stored;
  }

  /** @param {string} text */
  async function send(text) {
    const current = () => state === 'saving' && input.value.trim() === text;
    try {
      await save(text);
      if (current()) enter('');
    } catch (err) {
      if (current()) enter('failed');
      const unanswered = err instanceof Problem && err.unanswered;
      report(`${what} ${unanswered ? 'may not have been' : 'was not'} saved: ${app.explain(err)}`);
    }
  }

  function submit() {
    const text = input.value.trim();
    enter(text ? 'saving' : '');
    if (text) saves = saves.then(() => send(text));
  }

  input.addEventListener('input', () => enter('unsaved'));
  input.addEventListener('blur', () => { if (state === 'unsaved') submit(); });
  input.addEventListener('keydown', ({ key }) => {
    if (state !== 'unsaved' && state !== 'failed') return;
    if (key === 'Enter') submit();
    if (key === 'Escape') enter('');
  });

  /** set shows the stored value, unless that would overwrite the user's text. @param {string} value */
  function set(value) {
    stored = value;
    if (!state && input.value !== value) input.value = value;
  }
  return { mark, set };
}
