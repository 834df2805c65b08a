// The parts that the lists and dialogs of access tokens and colleagues share.
import { h, button, labelled } from './dom.js';
import { DAY, number, plural } from './format.js';
import { get } from './api.js';
import { choice } from './filters.js';
import { close, lock, modal } from './dialog.js';
/** @import { App } from './app.js' */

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
    h('div', { class: 'buttons' }, window.isSecureContext && copy, button('Done', () => close(dialog), 'main')));
  lock(dialog);
  field.select();
}

const LOADED = 10_000;

/** listTokens returns the access tokens that can act in the selected tenant. @param {App} app @param {AbortSignal} signal */
export async function listTokens(app, signal) {
  const answer = await get('/v1/tokens', { tenant: app.tenant, include_unscoped: true, newest: LOADED }, signal);
  return { ...answer, tokens: answer.tokens.filter((t) => !app.tenant || !t.tenant || t.tenant === app.tenant) };
}

/** unlisted says which access tokens a list lacks. @param {Api.TokenListResponse} answer */
export function unlisted({ omitted, users_without_tenant: users }) {
  return [
    omitted && `Only the newest ${number(LOADED)} access tokens were searched. Select a tenant to search fewer.`,
    users && `${plural(users, 'user has', 'users have')} a valid access token without a tenant, which only an admin can see and revoke.`,
  ].filter(Boolean).join(' ');
}
