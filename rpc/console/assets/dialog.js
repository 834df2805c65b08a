// Confirmation dialogs, which are shown before every change.
import { h, setMessage, button, report } from './dom.js';
/** @import { App } from './app.js' */
/** @import { Child } from './dom.js' */

/** modal shows a dialog, which is removed when it closes. @param {string} id @param {string} title @param {Child[]} kids */
export function modal(id, title, ...kids) {
  const el = h('dialog', { id, class: 'question', 'aria-label': title, on: { close: () => { el.remove(); } } }, h('h2', { text: title }), kids);
  document.body.append(el);
  el.showModal();
  return el;
}

export function closeDialogs() {
  for (const dialog of document.querySelectorAll('.question')) dialog.remove();
}

/**
 * confirm opens a confirmation dialog with the focus on its first field, or on the cancel button if it has no fields.
 * run makes the change and returns a message about the result. If run fails, the dialog stays open and keeps the
 * user's input.
 * @param {App} app
 * @param {{id: string, title: string, yes: string, no?: string, danger?: boolean, run(): Promise<string>}} question
 * @param {Child[]} kids
 */
export function confirm(app, { id, title, yes, no = 'Cancel', danger, run }, ...kids) {
  const wrong = h('p', { class: 'error', role: 'alert' });
  const decline = button(no, () => el.close());
  const accept = h('button', { type: 'submit', class: danger ? 'danger' : 'main', text: yes });
  const form = h('form', null, kids, wrong, h('div', { class: 'buttons' }, decline, accept));
  const el = modal(id, title, form);
  /** @type {HTMLElement} */ (form.querySelector('input, select') ?? decline).focus();
  form.addEventListener('submit', async (e) => {
    e.preventDefault();
    accept.disabled = true;
    setMessage(wrong, '');
    try {
      const outcome = await run();
      el.close();
      report(outcome);
      app.refresh();
    } catch (err) {
      setMessage(wrong, `Request failed: ${app.explain(err)}`);
      if (!el.open) report(wrong.textContent);
      accept.disabled = false;
      decline.focus();
    }
  });
  return el;
}
