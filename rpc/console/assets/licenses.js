// The Licenses section lists the installed licenses and highlights those that expire soon.
import { h, setText, card } from './dom.js';
import { byName, dayIn, howSoon, joined, lastDay, number, plural, setting, words } from './format.js';
import { get } from './api.js';
import { ending, endsOf, tenantColumn, today } from './pools.js';
import { featurePage } from './pages.js';
import { Table } from './table.js';
import { Filters, matches, searchField } from './filters.js';
import { reader } from './reader.js';
import { dropZone } from './license-apply.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */
/** @typedef {Api.LicenseFeature & {tenant: string, license: Api.License, level: string}} Line */

const SHOWN = 500;

/**
 * levelOf returns the severity of a license entry's expiry. An entry is highlighted only if the overview has an alert
 * for that expiry, so a renewed entry is not.
 * @param {Api.StatusResponse} status @param {string} tenant @param {Api.LicenseFeature} line
 */
function levelOf(status, tenant, line) {
  for (const p of status.pools) {
    const end = p.tenant === tenant && (p.feature === line.feature || p.packages.includes(line.feature)) && endsOf(p).find((e) => e.at === line.expiry);
    if (end) return ending(status, p, end).level;
  }
  return '';
}

/** @param {App} app @returns {Column<Line>[]} */
const columns = (app) => [
  { name: 'Feature', text: (l) => l.feature, detail: (l) => l.version, link: (l) => featurePage(app.status, { ...l, vendor: l.license.vendor }) },
  tenantColumn(app),
  { name: 'Seats', kind: 'num', text: (l) => (l.count ? number(l.count) : 'uncounted') },
  { name: 'Expires', kind: 'ends', text: (l) => lastDay(l.expiry, l.lineage?.tz), level: (l) => l.level },
  { name: 'State', level: (l) => l.level,
    text: (l) => (l.level && l.state === 'valid' ? `expires ${howSoon(l.expiry, l.lineage?.tz ?? '', today(app.status))}` : words(l.state)) },
  { name: 'Starts', optional: true, text: (l) => l.start && dayIn(Date.parse(l.start), l.lineage?.tz) },
  { name: 'TTL + grace', text: (l) => `${setting(l.lifespan_ms)} + ${setting(l.grace_ms)}` },
  { name: 'Serial', kind: 'name', text: (l) => l.serial },
  { name: 'License', kind: 'name', text: (l) => l.license.id },
  { name: 'Vendor', text: (l) => l.license.vendor },
];

/** @param {App} app @returns {View} */
export function licenses(app) {
  const table = new Table('License entries', columns(app));
  const count = h('span', { class: 'muted' });
  const search = searchField('filter', 'Filter entries');
  const filters = new Filters({ 'Filter license entries': search }, () => { app.address(filters.params()); list.load(); });
  const list = reader(app, { call: 'GET /v1/licenses', what: 'licenses', ask: (signal) => get('/v1/licenses', { tenant: app.tenant }, signal), draw }, table.el);
  let ends = '';

  /** @param {Api.LicenseListResponse} answer */
  function draw({ licenses: installed }) {
    const lines = installed.flatMap((license) => license.features.map((l) => ({ ...l, license, tenant: license.tenant, level: levelOf(app.status, license.tenant, l) })));
    const matching = lines.filter((l) => matches(search.value, l.feature, l.version, l.serial, l.license.id, l.license.vendor, l.tenant, l.state));
    table.set(matching.toSorted((a, b) => (a.expiry || 'never').localeCompare(b.expiry || 'never') || byName(a.feature, b.feature)), SHOWN);
    const due = lines.filter((l) => l.level).length;
    setText(count, joined(installed.length && `${number(installed.length)} installed`, due && `${plural(due, 'entry', 'entries')} to renew`));
    if (!matching.length) return lines.length ? 'No results.' : app.noLicense;
    return matching.length > SHOWN ? `${number(matching.length - SHOWN)} more not shown. Use the filter to find them.` : '';
  }
  return {
    parts: [card('Licenses', app.may('GET /v1/licenses') && [count, filters.el], app.may('POST /v1/licenses') && dropZone(app), list.el)],
    every: 15_000,
    load: list.load,
    show: (params) => filters.restore(params),
    update() {
      const before = ends;
      ends = JSON.stringify(app.status.pools.map(endsOf));
      if (before && before !== ends) list.load();
    },
  };
}
