// The Access tokens section lists, creates and revokes the tokens that grant access to the API.
import { h, button, card, facts, labelled } from './dom.js';
import { DAY, when } from './format.js';
import { get, post, token } from './api.js';
import { Table, actionColumn } from './table.js';
import { Filters, choice, matches, searchField } from './filters.js';
import { reader } from './reader.js';
import { confirm, modal } from './dialog.js';
/** @import { App, View } from './app.js' */

const SHOWN = 200;
const ROLES = {
  viewer: 'viewer: looks',
  client: 'client: takes seats',
  operator: 'operator: takes seats back, edits the policy',
  vendor: 'vendor: applies licences',
  admin: 'admin: does everything',
};

/** @param {Api.AccessToken} t */
const isOwn = (t) => token.get().startsWith(`skt_${t.id}_`);

/** @param {string} secret */
function showOnce(secret) {
  const field = h('textarea', { id: 'secret', readonly: true, rows: 3, text: secret });
  const dialog = modal('made', 'Copy the token now', labelled('It is shown this once', field),
    h('div', { class: 'buttons' }, button('I have copied it', () => dialog.close(), 'main')));
  field.select();
}

/** @param {App} app */
function create(app) {
  const description = h('input', { id: 'description', required: true, maxlength: 120, autocomplete: 'off' });
  const role = choice('role', ROLES);
  const [tenant, user] = [app.tenant, ''].map((value) => h('input', { value, placeholder: 'any', maxlength: 120, autocomplete: 'off' }));
  const days = choice('expires', { 1: 'After a day', 30: 'After 30 days', 90: 'After 90 days', 365: 'After a year', never: 'Never' }, '90');
  async function run() {
    const made = await post('/v1/tokens', { description: description.value, role: role.value, tenant: tenant.value.trim(), user: user.value.trim(),
      expires_in_s: days.value === 'never' ? 0 : (Number(days.value) * DAY) / 1000 });
    dialog.close();
    showOnce(made.secret);
    return `Created: token ${made.token?.id}`;
  }
  const dialog = confirm(app, { id: 'create', title: 'New token', yes: 'Create', run }, labelled('What it is for', description), labelled('Role', role),
    labelled('Only for tenant', tenant), labelled('Only for user', user), labelled('Expires', days));
}

/** @param {App} app @param {Api.AccessToken} t */
function revoke(app, t) {
  async function run() {
    await post('/v1/tokens/revoke', { id: t.id });
    return `Revoked: token ${t.id}`;
  }
  confirm(app, { id: 'revoke', title: 'Revoke this token?', yes: 'Revoke', no: 'Keep it', danger: true, run },
    facts({ For: t.description, Id: t.id, Role: t.role, Tenant: t.tenant, User: t.user }),
    h('p', { text: `${isOwn(t) ? 'You are signed in with it. ' : ''}Every call with it is refused from now on, heartbeats too. This cannot be undone.` }));
}

/** @param {App} app @returns {View} */
export function tokens(app) {
  if (!app.frame.who.enforced) {
    return { parts: [card('Tokens', null, h('p', { class: 'empty', text: 'This cluster is open: it asks nobody for a token. The first one closes it: seatkeeper acl bootstrap' }))] };
  }
  /** @type {Table<Api.AccessToken>} */
  const table = new Table('Tokens', [
    { name: 'For', text: (t) => t.description || 'not described', detail: (t) => (isOwn(t) ? 'yours' : '') },
    { name: 'Id', kind: 'mono', text: (t) => t.id },
    { name: 'Role', text: (t) => t.role },
    { name: 'Tenant', text: (t) => t.tenant || 'any' },
    { name: 'User', kind: 'name', text: (t) => t.user || 'any' },
    { name: 'Created', text: (t) => when(t.created) },
    { name: 'Expires', text: (t) => when(t.expires) || 'never', detail: (t) => (t.expired ? 'expired' : '') },
    actionColumn('Revoke…', { shown: () => true, label: (t) => `Revoke token ${t.description || t.id}`, run: (t) => revoke(app, t) }),
  ], { key: (t) => t.id });
  const search = searchField('filter', 'Filter tokens');
  const filters = new Filters({ 'Filter tokens': search }, () => { app.address(filters.params()); list.load(); });
  const list = reader(app, { call: 'GET /v1/tokens', what: 'tokens', ask: () => get('/v1/tokens'), draw }, table.el);

  /** @param {Api.TokenListResponse} answer */
  function draw(answer) {
    const matching = answer.tokens.filter((t) => (!app.tenant || !t.tenant || t.tenant === app.tenant) && matches(search.value, t.description, t.id, t.role, t.tenant, t.user));
    table.set(matching.toReversed(), SHOWN);
    if (!matching.length) return 'No token is like that.';
    return matching.length > SHOWN ? `These are the newest ${SHOWN}: filter to see others.` : '';
  }
  return {
    parts: [card('Tokens', app.may('GET /v1/tokens') && [filters.el, button('New token…', () => create(app), 'main')], list.el)],
    every: 15_000,
    load: list.load,
    show: (params) => filters.restore(params),
  };
}
