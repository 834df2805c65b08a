// The Access tokens section lists, creates and revokes the tokens that grant access to the API.
import { h, setText, button, card, facts, labelled, warning } from './dom.js';
import { when } from './format.js';
import { get, post } from './api.js';
import { userPage } from './pages.js';
import { Table, actionColumn } from './table.js';
import { Filters, choice, matches, searchField } from './filters.js';
import { reader } from './reader.js';
import { confirm } from './dialog.js';
import { impacts } from './effects.js';
import { lifetimeField, listTokens, showOnce, unlisted } from './token-form.js';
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

/** @param {number} bytes */
const randomHex = (bytes) => Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (b) => b.toString(16).padStart(2, '0')).join('');

/**
 * mint generates an access token in the browser, so that repeating a request with an unknown outcome cannot create a
 * second token. The server generates a client's token, because it has to put the token into a connection string. It also
 * does so if the browser lacks SHA-256, which is available only over HTTPS and on loopback.
 * @param {string} role
 */
async function mint(role) {
  if (role === 'client' || !isSecureContext) return {};
  const id = randomHex(8);
  const secret = `skt_${id}_${randomHex(32)}`;
  const digest = new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(secret)));
  return { secret, proof: { token_id: id, token_digest: btoa(String.fromCharCode(...digest)) } };
}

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
  /** @type {Map<string, Awaited<ReturnType<typeof mint>>>} one token for each distinct request, because a retry keeps the first request's role */
  const minted = new Map();
  async function run() {
    const asked = { description: description.value, role: role.value, tenant: tenant.disabled ? '' : tenant.value.trim(), user: user.disabled ? '' : user.value.trim(),
      ...(!vendor.disabled && { vendor: vendor.value.trim() }), ...(allTenants.checked && { all_tenants: true }),
      expires_in_s: lifetime.seconds() };
    const own = minted.get(JSON.stringify(asked)) ?? await mint(asked.role);
    minted.set(JSON.stringify(asked), own);
    const made = await post('/v1/tokens', { ...asked, ...own.proof });
    return { outcome: `Created access token ${made.token?.id}`, next: () => showOnce({ ...made, secret: own.secret ?? made.secret }) };
  }
  confirm(app, { id: 'create', title: 'New access token', yes: 'Create', run }, labelled('Description', description), labelled('Role', role),
    !who.tenant && labelled('Restrict to tenant', tenant), tenantWarning(app, tenant), !who.tenant && allTenantsField, labelled('Restrict to user', user),
    who.managed_roles.includes('vendor') && labelled('Vendor (vendor role only)', vendor), lifetime.el);
}

/** @param {App} app @param {Api.AccessToken} t */
function revoke(app, t) {
  const load = async (/** @type {AbortSignal} */ signal) => ({ body: impacts((await post('/v1/tokens/revoke/check', { id: t.id }, signal)).preview) });
  async function run() {
    await post('/v1/tokens/revoke', { id: t.id });
    return `Revoked access token ${t.id}`;
  }
  confirm(app, { id: 'revoke', title: 'Revoke this access token?', yes: 'Revoke', no: 'Cancel', danger: true, load, run },
    facts({ Description: t.description, ID: t.id, Role: t.role, Tenant: t.tenant, User: t.user, Vendor: t.vendor }),
    warning(`${isOwn(app, t) ? 'You are signed in with this token. ' : ''}All requests that use it will be rejected, including heartbeats. This cannot be undone.`));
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
    { name: 'User', kind: 'name', text: (t) => t.user || 'any', link: (t) => userPage(t) },
    { name: 'Created', text: (t) => when(t.created) },
    { name: 'Created by', text: (t) => t.created_by || 'unknown', link: (t) => changesOfToken(t.created_by_token_id), hint: (t) => t.created_by_token_id },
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
