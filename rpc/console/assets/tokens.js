// The Access tokens section lists, creates and revokes the tokens that grant access to the API.
import { h, button, card, facts, labelled } from './dom.js';
import { DAY, when } from './format.js';
import { get, post, token } from './api.js';
import { userPage } from './pages.js';
import { Table, actionColumn } from './table.js';
import { Filters, choice, matches, searchField } from './filters.js';
import { reader } from './reader.js';
import { confirm, modal } from './dialog.js';
/** @import { App, View } from './app.js' */

const SHOWN = 200;
const ROLES = {
  viewer: 'viewer: read-only access',
  client: 'client: checks out seats',
  operator: 'operator: revokes leases, edits the policy',
  vendor: 'vendor: applies licenses',
  admin: 'admin: full access',
};

/** @param {Api.AccessToken} t */
const isOwn = (t) => token.get().startsWith(`skt_${t.id}_`);

/** @param {string} secret */
function showOnce(secret) {
  const field = h('textarea', { id: 'secret', readonly: true, rows: 3, text: secret });
  const dialog = modal('made', 'Copy your access token', labelled('It will not be shown again', field),
    h('div', { class: 'buttons' }, button('Done', () => dialog.close(), 'main')));
  field.select();
}

/** @param {number} bytes */
const randomHex = (bytes) => Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (b) => b.toString(16).padStart(2, '0')).join('');

// mint generates an access token in the browser, so that repeating a request with an unknown outcome cannot create a
// second token. Browsers offer SHA-256 only over HTTPS and on loopback. Elsewhere, the server generates the token.
async function mint() {
  if (!isSecureContext) return {};
  const id = randomHex(8);
  const secret = `skt_${id}_${randomHex(32)}`;
  const digest = new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(secret)));
  return { secret, proof: { token_id: id, token_digest: btoa(String.fromCharCode(...digest)) } };
}

/** @param {App} app */
function create(app) {
  const description = h('input', { id: 'description', required: true, maxlength: 120, autocomplete: 'off' });
  const role = choice('role', ROLES);
  const [tenant, user, vendor] = [app.tenant, '', ''].map((value) => h('input', { value, placeholder: 'any', maxlength: 120, autocomplete: 'off' }));
  vendor.id = 'token-vendor';
  vendor.disabled = true;
  role.addEventListener('change', () => { vendor.disabled = role.value !== 'vendor'; });
  const days = choice('expires', { 1: 'After 1 day', 30: 'After 30 days', 90: 'After 90 days', 365: 'After 1 year', never: 'Never' }, '90');
  /** @type {Map<string, Awaited<ReturnType<typeof mint>>>} one token for each distinct request, because a retry keeps the first request's role */
  const minted = new Map();
  async function run() {
    const asked = { description: description.value, role: role.value, tenant: tenant.value.trim(), user: user.value.trim(),
      ...(!vendor.disabled && vendor.value.trim() && { vendor: vendor.value.trim() }),
      expires_in_s: days.value === 'never' ? 0 : (Number(days.value) * DAY) / 1000 };
    const own = minted.get(JSON.stringify(asked)) ?? await mint();
    minted.set(JSON.stringify(asked), own);
    const made = await post('/v1/tokens', { ...asked, ...own.proof });
    dialog.close();
    showOnce(own.secret ?? made.secret);
    return `Created access token ${made.token?.id}`;
  }
  const dialog = confirm(app, { id: 'create', title: 'New access token', yes: 'Create', run }, labelled('Description', description), labelled('Role', role),
    labelled('Restrict to tenant', tenant), labelled('Restrict to user', user), labelled('Restrict to vendor (vendor role only)', vendor),
    labelled('Expires', days));
}

/** @param {App} app @param {Api.AccessToken} t */
function revoke(app, t) {
  async function run() {
    await post('/v1/tokens/revoke', { id: t.id });
    return `Revoked access token ${t.id}`;
  }
  confirm(app, { id: 'revoke', title: 'Revoke this access token?', yes: 'Revoke', no: 'Cancel', danger: true, run },
    facts({ Description: t.description, ID: t.id, Role: t.role, Tenant: t.tenant, User: t.user, Vendor: t.vendor }),
    h('p', { text: `${isOwn(t) ? 'You are signed in with this token. ' : ''}All requests that use it will be rejected, including heartbeats. This cannot be undone.` }));
}

/** @param {App} app @returns {View} */
export function tokens(app) {
  if (!app.frame.who.enforced) {
    return { parts: [card('Access tokens', null, h('p', { class: 'empty', text: 'Authentication is disabled on this cluster. To enable it and create the first admin token, run: seatkeeper acl bootstrap' }))] };
  }
  /** @type {Table<Api.AccessToken>} */
  const table = new Table('Access tokens', [
    { name: 'Description', text: (t) => t.description || 'no description', detail: (t) => (isOwn(t) ? '(current)' : '') },
    { name: 'ID', kind: 'mono', text: (t) => t.id },
    { name: 'Role', text: (t) => t.role, detail: (t) => (t.role === 'vendor' ? t.vendor || 'all vendors' : '') },
    { name: 'Tenant', text: (t) => t.tenant || 'any' },
    { name: 'User', kind: 'name', text: (t) => t.user || 'any', link: (t) => userPage(t) },
    { name: 'Created', text: (t) => when(t.created) },
    { name: 'Expires', text: (t) => when(t.expires) || 'never', detail: (t) => (t.expired ? 'expired' : '') },
    actionColumn('Revoke…', { shown: () => true, label: (t) => `Revoke token ${t.description || t.id}`, run: (t) => revoke(app, t) }),
  ], { key: (t) => t.id });
  const search = searchField('filter', 'Filter tokens');
  const filters = new Filters({ 'Filter tokens': search }, () => { app.address(filters.params()); list.load(); });
  const list = reader(app, { call: 'GET /v1/tokens', what: 'access tokens', ask: (signal) => get('/v1/tokens', {}, signal), draw }, table.el);

  /** @param {Api.TokenListResponse} answer */
  function draw(answer) {
    const matching = answer.tokens.filter((t) => (!app.tenant || !t.tenant || t.tenant === app.tenant) && matches(search.value, t.description, t.id, t.role, t.tenant, t.user, t.vendor));
    table.set(matching.toReversed(), SHOWN);
    if (!matching.length) return 'No results.';
    return matching.length > SHOWN ? `Showing the newest ${SHOWN}. Use the filter to find others.` : '';
  }
  return {
    parts: [card('Access tokens', app.may('GET /v1/tokens') && [filters.el, button('New token…', () => create(app), 'main')], list.el)],
    every: 15_000,
    load: list.load,
    show: (params) => filters.restore(params),
  };
}
