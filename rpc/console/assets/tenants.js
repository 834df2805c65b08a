// The tenant selector in the header. It is a menu, or a search field if there are too many tenants for a menu.
import { h, byId, report } from './dom.js';
import { get } from './api.js';
import { DEBOUNCE, searchField, setOptions } from './filters.js';
/** @import { App } from './app.js' */

const LISTED = 100; // the most tenants that the menu or the suggestions list

export const SELECT_TENANT = 'This cluster has too many tenants to show them together. Type the name of a tenant in the header.';

/** tenantPage returns the URL of a tenant's dashboard. An empty name means all tenants. @param {string} tenant @param {string} hash */
export const tenantPage = (tenant, hash) => `${location.pathname}${tenant && `?${new URLSearchParams({ tenant })}`}${hash}`;

/**
 * list returns null if the user may not list tenants, or if there is no leader.
 * @param {App} app @param {{tenant?: string, search?: string}} filter
 */
const list = (app, filter) => (app.may('GET /v1/tenants') ? get('/v1/tenants', { ...filter, limit: LISTED }).catch(() => null) : null);

/** @param {App} app */
function searchBox(app) {
  const field = searchField('tenants', 'All tenants');
  const suggestions = h('datalist', { id: 'tenant-names' });
  let typing = 0;

  async function suggest() {
    const search = field.value.trim();
    const names = (await list(app, { search }))?.tenants.map((t) => t.name) ?? [];
    if (search === field.value.trim()) suggestions.replaceChildren(...names.map((value) => h('option', { value })));
    return names;
  }

  // submit opens the tenant that has the typed name, or else the only one whose name contains it.
  async function submit() {
    const typed = field.value.trim();
    const exact = typed && await list(app, { tenant: typed });
    const names = !exact || exact.tenants[0]?.known ? [typed] : await suggest();
    if (names.length === 1) app.chooseTenant(names[0]);
    else report(`${names.length ? 'Several tenants have' : 'No tenant has'} a name that contains “${typed}”.`);
  }

  field.value = app.tenant;
  field.ariaLabel = 'Tenant';
  field.setAttribute('list', suggestions.id);
  field.addEventListener('input', () => { clearTimeout(typing); typing = setTimeout(suggest, DEBOUNCE); });
  field.addEventListener('change', submit);
  return [field, suggestions];
}

/** offerTenants fills the menu, or replaces it with the search field. @param {App} app */
export async function offerTenants(app) {
  const menu = byId('tenants');
  if (app.frame.who.tenant || !(menu instanceof HTMLSelectElement)) return;
  const listed = app.status.omitted ? null : await list(app, {});
  if (app.status.omitted || listed?.next) {
    menu.replaceWith(...searchBox(app));
    return;
  }
  // The tenant list is unavailable without a leader, but most tenants also appear in the pools.
  setOptions(menu, [...app.status.pools.map((p) => p.tenant), ...listed?.tenants.map((t) => t.name) ?? []], app.tenant);
  menu.hidden = [...menu.options].every((o) => ['', 'default'].includes(o.value));
}
