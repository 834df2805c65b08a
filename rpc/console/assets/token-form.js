// The parts that the dialogs for a new access token and a new colleague share.
import { h, button, labelled } from './dom.js';
import { DAY } from './format.js';
import { choice } from './filters.js';
import { modal } from './dialog.js';

export function lifetimeField() {
  const days = choice('expires', { 1: 'After 1 day', 30: 'After 30 days', 90: 'After 90 days', 365: 'After 1 year', never: 'Never' }, 'never');
  return { el: labelled('Expires', days), seconds: () => (days.value === 'never' ? 0 : (Number(days.value) * DAY) / 1000) };
}

/** showOnce shows the connection string of a new client, or else the access token. @param {Api.TokenCreateResponse} made */
export function showOnce({ secret, connection_string: string, token }) {
  const copy = button('Copy', () => navigator.clipboard.writeText(string || secret).then(() => { copy.textContent = 'Copied'; }, () => field.select()));
  const field = h('textarea', { id: 'secret', readonly: true, rows: string ? 7 : 3, text: string || secret });
  const dialog = modal('made', string ? 'Copy the connection string' : 'Copy your access token', labelled('It will not be shown again', field),
    string && h('p', { text: `Send it only to ${token?.user || 'its user'}, who saves it with: seatkeeper connect STRING. It also signs them in to this dashboard.` }),
    h('div', { class: 'buttons' }, window.isSecureContext && copy, button('Done', () => dialog.close(), 'main')));
  field.select();
}
