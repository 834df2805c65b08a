// The parts that the lists and dialogs of access tokens and colleagues share.
import { h, button, labelled } from './dom.js';
import { DAY, number, plural } from './format.js';
import { post } from './api.js';
import { choice } from './filters.js';
import { close, lock, modal } from './dialog.js';
/** @import { App } from './app.js' */

export function lifetimeField() {
  const days = choice('expires', { 1: 'After 1 day', 30: 'After 30 days', 90: 'After 90 days', 365: 'After 1 year', never: 'Never' }, 'never');
  return { el: labelled('Expires', days), seconds: () => (days.value === 'never' ? 0 : (Number(days.value) * DAY) / 1000) };
}

/** @param {number} bytes */
const randomHex = (bytes) => Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (b) => b.toString(16).padStart(2, '0')).join('');

// tokenCreator generates the access tokens of one dialog in the browser, so that repeating a request cannot create a second one.
export function tokenCreator() {
  /** @type {Map<string, string>} one token for each distinct request, because a retry keeps the first request's role */
  const secrets = new Map();
  return (/** @type {Api.POST['/v1/tokens']['request']} */ request) => {
    const secret = secrets.get(JSON.stringify(request)) ?? `skt_${randomHex(8)}_${randomHex(32)}`;
    secrets.set(JSON.stringify(request), secret);
    return post('/v1/tokens', { ...request, secret });
  };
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
export const listTokens = (app, signal) => app.ask('/v1/tokens', { include_unscoped: true, newest: LOADED }, signal);

/** unlisted says which access tokens a list lacks. @param {Api.TokenListResponse} answer */
export function unlisted({ omitted, users_without_tenant: users }) {
  return [
    omitted && `Only the newest ${number(LOADED)} access tokens were searched. Select a tenant to search fewer.`,
    users && `${plural(users, 'user has', 'users have')} a valid access token without a tenant, which only an admin can see and revoke.`,
  ].filter(Boolean).join(' ');
}
