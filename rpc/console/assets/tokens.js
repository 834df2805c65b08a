// The Access tokens section lists, creates and revokes the tokens that grant access to the API.
import { h, setText, button, card, facts, labelled, warning } from './dom.js';
import { when } from './format.js';
import { get, post } from './api.js';
import { userPage } from './pages.js';
import { Table, actionColumn } from './table.js';
import { Filters, choice, matches, searchField } from './filters.js';
import { reader } from './reader.js';
import { confirm } from './dialog.js';
import { lifetimeField, listTokens, showOnce, tokenCreator, unlisted } from './token-form.js';
import { changesOfToken } from './changes.js';
/** @import { App, View } from './app.js' */

const SHOWN = 200;
// A join token is missing, because it is created and used on the command line.
const ROLES = {
  viewer: 'viewer: read-only access',
  client: 'client: checks out seats',
  scheduler: 'scheduler: books seats for jobs',
  manager: 'manager: looks after licenses, seats and users',
  operator: 'operator: revokes leases, edits the policy',
  vendor: 'vendor: applies licenses',
  mirror: 'mirror: reports a third-party server',
  metrics: 'metrics: reads only the metrics',
  admin: 'admin: full access',
};

/** @param {App} app @param {Api.AccessToken} t */
const isOwn = (app, t) => app.frame.who.name.startsWith(`token:${t.id}`);

/** tenantWarning warns while a field names a tenant that does not exist. @param {App} app @param {HTMLInputElement} field */
function tenantWarning(app, field) {
  const el = warning();
  field.addEventListener('input', async () => {
    const tenant = field.value.trim();
    const listed = tenant && app.may('GET /v1/tenants') ? await get('/v1/tenants', { tenant }).catch(() => null) : null;
    if (tenant === field.value.trim()) setText(el, listed && !listed.tenants[0]?.known ? `There is no tenant “${tenant}” yet. Check the spelling.` : '');
  });
  return el;
}

/** @param {App} app */
function create(app) {
  const description = h('input', { id: 'description', required: true, maxlength: 120, autocomplete: 'off' });
  const { who } = app.frame;
  const role = choice('role', Object.fromEntries(Object.entries(ROLES).filter(([name]) => who.managed_roles.includes(name))));
  const needsTenant = who.role === 'manager';
  const [tenant, user, vendor] = [needsTenant ? app.oneTenant : app.tenant, '', ''].map((value) => h('input', { value, placeholder: 'any', maxlength: 120, autocomplete: 'off' }));
  tenant.required = needsTenant;
  if (needsTenant) tenant.placeholder = '';
  tenant.id = 'token-tenant';
  const allTenants = h('input', { id: 'token-all-tenants', type: 'checkbox' });
  const allTenantsField = h('label', { class: 'option' }, allTenants, 'Valid for all tenants');
  vendor.id = 'token-vendor';
  vendor.placeholder = '';
  vendor.required = true;
  function fitRole() {
    const isClient = role.value === 'client' && !needsTenant;
    allTenantsField.hidden = !isClient;
    allTenants.checked &&= isClient;
    tenant.disabled = allTenants.checked || role.value === 'metrics';
    if (!needsTenant) tenant.placeholder = isClient && !allTenants.checked ? 'default' : 'any';
    vendor.disabled = role.value !== 'vendor';
    user.disabled = ['manager', 'metrics'].includes(role.value);
  }
  for (const field of [role, allTenants]) field.addEventListener('change', fitRole);
  fitRole();
  const lifetime = lifetimeField();
  const createToken = tokenCreator();
  async function run() {
    const asked = { description: description.value, role: role.value, tenant: tenant.disabled ? '' : tenant.value.trim(), user: user.disabled ? '' : user.value.trim(),
      ...(!vendor.disabled && { vendor: vendor.value.trim() }), ...(allTenants.checked && { all_tenants: true }),
      expires_in_s: lifetime.seconds() };
    const made = await createToken(asked);
    return { outcome: `Created access token ${made.token?.id}`, next: () => showOnce(made) };
  }
  confirm(app, { id: 'create', title: 'New access token', yes: 'Create', run }, labelled('Description', description), labelled('Role', role),
    !who.tenant && labelled('Restrict to tenant', tenant), tenantWarning(app, tenant), !who.tenant && allTenantsField, labelled('Restrict to user', user),
    who.managed_roles.includes('vendor') && labelled('Vendor (vendor role only)', vendor), lifetime.el);
}

/** @param {App} app @param {Api.AccessToken} t */
function revoke(app, t) {
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const check = await post('/v1/tokens/revoke/check', { id: t.id }, signal).catch(async (err) => {
      const { tokens: valid, omitted } = await listTokens(app, signal);
      if (omitted || valid.some((x) => x.id === t.id)) throw err;
    });
    if (!check) return `Access token ${t.id} has been revoked`;
    return {
      final: [`${isOwn(app, t) ? 'You are signed in with this token. ' : ''}All requests that use it will be rejected, including heartbeats. This cannot be undone.`],
      preview: check.preview,
      warnings: [check.created_note ?? ''],
    };
  }
  async function run() {
    const { created_note: created } = await post('/v1/tokens/revoke', { id: t.id });
    return `Revoked access token ${t.id}${created ? `. ${created}` : ''}`;
  }
  confirm(app, { id: 'revoke', title: 'Revoke this access token?', yes: 'Revoke', no: 'Cancel', danger: true, load, run },
    facts({ Description: t.description, ID: t.id, Role: t.role, Tenant: t.tenant || 'all tenants', User: t.user, Vendor: t.vendor }));
}

/** @param {App} app @returns {View} */
export function tokens(app) {
  if (!app.frame.who.enforced) {
    return { parts: [card('Access tokens', null, h('p', { class: 'empty', text: 'Authentication is disabled on this cluster. To enable it and create the first admin token, run: seatkeeper acl bootstrap' }))] };
  }
  /** @type {Table<Api.AccessToken>} */
  const table = new Table('Access tokens', [
    { name: 'Description', text: (t) => t.description || 'no description', detail: (t) => (isOwn(app, t) ? '(current)' : '') },
    { name: 'ID', kind: 'mono', text: (t) => t.id },
    { name: 'Role', text: (t) => t.role, detail: (t) => (t.role === 'vendor' ? t.vendor || 'all vendors' : '') },
    { name: 'Tenant', text: (t) => t.tenant || 'any', shown: () => !app.frame.who.tenant },
    { name: 'User', kind: 'name', text: (t) => t.user || 'any', link: (t) => userPage(app, t) },
    { name: 'Created', text: (t) => when(t.created) },
    { name: 'Created by', text: (t) => t.created_by || 'unknown', link: (t) => changesOfToken(app, t.created_by_token_id), hint: (t) => t.created_by_token_id },
    { name: 'Expires', text: (t) => when(t.expires) || 'never', detail: (t) => (t.expired ? 'expired' : '') },
    actionColumn('Revoke…', { shown: () => true, label: (t) => `Revoke token ${t.description || t.id}`, run: (t) => revoke(app, t) }),
  ], { key: (t) => t.id });
  const search = searchField('filter', 'Filter tokens');
  const filters = new Filters({ 'Filter tokens': search }, () => { app.address(filters.params()); list.load(); });
  const list = reader(app, { call: 'GET /v1/tokens', ask: (signal) => listTokens(app, signal), draw }, table.el);

  /** @param {Api.TokenListResponse} answer */
  function draw(answer) {
    const matching = answer.tokens.filter((t) => matches(search.value, t.description, t.id, t.role, t.tenant, t.user, t.vendor, t.created_by, t.created_by_token_id));
    table.set(matching.toReversed(), SHOWN);
    const shown = matching.length > SHOWN ? `Showing the newest ${SHOWN}. Use the filter to find others.` : '';
    return `${matching.length ? shown : 'No results.'} ${unlisted(answer)}`.trim();
  }
  return {
    parts: [card('Access tokens', [filters.el, button('New token…', () => create(app))], list.el)],
    load: list.load,
    show: (params) => filters.restore(params),
  };
}
