// The Leases section shows who holds seats. The server does the searching, sorting, totals and paging.
import { h, setText, button, card } from './dom.js';
import { NO_LICENCE, joined, number, plural, seats, span, when } from './format.js';
import { get } from './api.js';
import { now } from './clock.js';
import { multiTenant, tenantColumn } from './pools.js';
import { Table, actionColumn } from './table.js';
import { Filters, choice, setOptions, searchField, showField } from './filters.js';
import { reader } from './reader.js';
import { revokeLease } from './takeback.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */

const STATES = ['active', 'expiring', 'borrowed', 'lingering', 'quarantined'];
const SIZES = [50, 100, 250, 1000];
/** @type {Record<string, string>} maps sort keys in the URL to the API's names, where they differ */
const ORDERS = { seats: 'count', due: 'remaining' };

/** @param {Api.LeaseEntry} l */
function due(l) {
  if (l.until) return `expires ${when(l.until)}`;
  if (l.state === 'expiring') return `expires in ${span(l.grace_ms)}`;
  return `${l.state === 'lingering' ? 'released' : 'heartbeat'} in ${span(l.remaining_ms)}`;
}

/** @param {App} app @returns {Column<Api.LeaseEntry>[]} */
const columns = (app) => [
  { name: 'Feature', by: 'feature', text: (l) => l.feature, detail: (l) => l.version },
  { name: 'User', kind: 'name', by: 'user', text: (l) => l.user },
  { name: 'Host', kind: 'name', by: 'host', text: (l) => l.host },
  { name: 'Display', kind: 'name', by: 'display', text: (l) => l.display },
  { ...tenantColumn(app), by: 'tenant' },
  { name: 'Seats', by: 'seats', text: (l) => number(l.count), hint: (l) => `seats ${seats(l.seats)}`,
    detail: (l) => joined(l.sharers && `shared by ${number(l.sharers + 1)}`, l.overdraft && 'overdraft') },
  { name: 'State', by: 'state', text: (l) => l.state, level: (l) => (l.state === 'quarantined' ? 'bad' : l.state === 'expiring' && 'warn') },
  { name: 'Deadline', by: 'due', text: due },
  { name: 'Since', kind: 'num', by: 'since', text: (l) => when(l.since), hint: (l) => `held for ${span(now() - Date.parse(l.since))}` },
  { name: 'Handle', kind: 'num', by: 'handle', text: (l) => String(l.handle) },
  actionColumn('Revoke…', {
    shown: () => app.may('POST /v1/kill'),
    label: (l) => `Revoke ${l.feature} from ${l.user || 'its holder'} on ${l.host || 'an unknown host'}, handle ${l.handle}`,
    run: (l) => revokeLease(app, l),
  }),
];

/** @param {App} app @returns {View} */
export function leases(app) {
  const search = searchField('search', 'User, host, display, feature or handle');
  const feature = choice('feature', { '': 'All features' });
  const tenant = choice('tenant', { '': 'All tenants' });
  const state = choice('state', { '': 'All states', ...Object.fromEntries(STATES.map((x) => [x, x])) });
  const size = choice('size', Object.fromEntries(SIZES.map((n) => [n, `${number(n)} per page`])));
  const filters = new Filters({ Search: search, Feature: feature, Tenant: tenant, State: state, Rows: size }, () => goToPage(1));
  const table = new Table('Leases', columns(app), { key: (l) => l.id, sorted: () => goToPage(1) });
  const count = h('span', { class: 'muted' });
  const back = button('Previous', () => goToPage(page - 1, true));
  const next = button('Next', () => goToPage(page + 1, true));
  const pager = h('div', { class: 'pager', role: 'navigation', 'aria-label': 'Lease pages' }, back, next);
  const list = reader(app, { call: 'GET /v1/leases', what: 'leases', ask, draw }, table.el, pager);
  let page = 1;
  let taken = '';
  const offset = () => (page - 1) * Number(size.value);

  /** @param {number} to @param {boolean} [step] */
  function goToPage(to, step) {
    page = Math.max(1, to);
    app.address({ ...filters.params(), ...table.params(), page: page > 1 ? String(page) : '' }, step);
    list.load();
  }

  function ask() {
    return get('/v1/leases', {
      search: search.value.trim(), feature: feature.value, tenant: tenant.value || app.tenant, state: state.value, stale: app.frame.stale,
      sort: (table.turned ? '-' : '') + (ORDERS[table.by] ?? table.by), page_size: Number(size.value), offset: offset(), totals: true,
    });
  }

  /** @param {Api.LeasesResponse} answer */
  function draw({ leases: found, totals }) {
    const all = totals?.leases ?? found.length;
    if (!found.length && page > 1) goToPage(Math.min(page - 1, Math.ceil(all / Number(size.value)))); // this page no longer has any rows
    table.set(found);
    back.disabled = page === 1;
    next.disabled = offset() + found.length >= all;
    pager.hidden = back.disabled && next.disabled;
    const range = pager.hidden ? '' : `${number(offset() + 1)}–${number(offset() + found.length)} of `;
    setText(count, totals?.leases ? `${range}${plural(all, 'lease')}, ${plural(Number(totals.seats), 'seat')}, ${plural(totals.users, 'user')}` : '');
    if (found.length && !totals) return 'The leader runs an older release. Until it is upgraded, only the first page is shown, and it is not sorted.';
    if (found.length) return app.may('POST /v1/kill') ? '' : `Revoking a lease requires the operator role. You are signed in as ${app.frame.who.role}.`;
    if (!app.status.pools.length) return NO_LICENCE;
    return [search, feature, tenant, state].some((f) => f.value) ? 'No results.' : 'No seats are checked out.';
  }

  return {
    parts: [card('Leases', count, app.may('GET /v1/leases') && filters.el, list.el)],
    every: 3000,
    load: list.load,
    show(params) {
      filters.restore(params);
      table.restore(params);
      page = Math.max(1, Math.trunc(Number(params.get('page'))) || 1);
    },
    update() {
      const { pools, leases: held } = app.status;
      setOptions(feature, pools.map((p) => p.feature));
      setOptions(tenant, pools.map((p) => p.tenant));
      showField(tenant, multiTenant(app.status) || Boolean(tenant.value));
      // Reload immediately when the seat counts change, instead of waiting for the next interval.
      const before = taken;
      taken = [held, ...pools.map((p) => p.in_use)].join();
      if (before && before !== taken) list.load();
    },
  };
}
