// The Licenses section lists the installed licenses and highlights those that expire soon.
import { h, setText, card, facts, button, warning, LOADING } from './dom.js';
import { byName, dayIn, howSoon, joined, lastDay, number, plural, sentence, words } from './format.js';
import { convert, get, post } from './api.js';
import { saveFile } from './csv.js';
import { editionOf, ending, multiTenant, tenantColumn, today } from './pools.js';
import { featureColumn } from './pages.js';
import { Table, actionColumn } from './table.js';
import { Filters, choice, matches, offerVendors, searchField } from './filters.js';
import { reader } from './reader.js';
import { confirm } from './dialog.js';
import { differences, impacts } from './effects.js';
import { dropZone } from './license-apply.js';
import { trustButton } from './license-trust.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */
/** @typedef {Api.LicenseFeature & {tenant: string, vendor: string, license: Api.License, level: string}} Line */

const SHOWN = 500;

/**
 * levelOf returns the severity of a license entry's expiry. An entry is highlighted only if the overview has an alarm
 * for that expiry, so a renewed entry is not.
 * @param {Api.StatusResponse} status @param {Api.License} license @param {Api.LicenseFeature} line
 */
function levelOf(status, { tenant, vendor }, line) {
  for (const p of status.pools) {
    const fed = (p.feature === line.feature && editionOf(p) === editionOf(line)) || p.packages.includes(line.feature);
    const end = fed && p.tenant === tenant && p.vendor === vendor && p.ends.find((e) => e.at === line.expiry);
    if (end) return ending(status, p, end).level;
  }
  return '';
}

/** @param {App} app @param {Api.License} license */
function remove(app, license) {
  const { id, vendor, tenant } = license;
  const request = { tenant, id, vendor, expected_version: '' };
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const { preview, warnings } = await post('/v1/licenses/remove/check', request, signal);
    request.expected_version = preview?.version ?? '';
    const affected = impacts(preview);
    return { body: [...affected, ...warnings.map((text) => warning(sentence(text))),
      !affected.length && h('p', { text: 'No running or waiting program is affected.' }), differences(preview)] };
  }
  async function run() {
    const { warnings } = await post('/v1/licenses/remove', request);
    return [`Removed license ${id} from ${vendor}`, ...warnings].join('; ');
  }
  confirm(app, { id: 'remove', title: `Remove license ${id}?`, yes: 'Remove license', danger: true, load, run },
    facts({ Vendor: vendor, Tenant: multiTenant(app.status, [license]) && tenant }),
    warning('All entries of the license are removed, so new checkouts may be denied. To install the license again, you need its file.'));
}

/** saveRequest saves the file with which a vendor binds a license to this cluster. @param {App} app */
async function saveRequest(app) {
  const { cluster_id: id, cluster_key: key } = app.status;
  const { request } = await convert('license-request', { cluster_id: id, cluster_key: key });
  saveFile('request.txt', new Blob([request], { type: 'text/plain' }));
  return 'Saved request.txt. It contains nothing secret. Send it to the vendor.';
}

/** unlimited describes an entry without a count of its own. @param {Line} l */
const unlimited = (l) => (l.tokens ? 'license tokens' : 'uncounted');

/** @param {App} app @returns {Column<Line>[]} */
const columns = (app) => [
  featureColumn(app),
  tenantColumn(app),
  { name: 'Seats', kind: 'num stacked', text: (l) => (l.count ? number(l.count) : unlimited(l)), detail: (l) => (l.named_users ? 'named users' : '') },
  { name: 'Expires', kind: 'ends', text: (l) => lastDay(l.expiry, l.lineage?.tz), level: (l) => l.level },
  { name: 'State', kind: 'text', level: (l) => l.level,
    text: (l) => (l.level && l.state === 'valid' ? `expires ${howSoon(l.expiry, today(app.status))}` : words(l.state)) },
  { name: 'Starts', optional: true, text: (l) => l.start && dayIn(Date.parse(l.start), l.lineage?.tz) },
  { name: 'Serial', kind: 'text', text: (l) => l.serial },
  { name: 'License', kind: 'name', text: (l) => l.license.id },
  { name: 'Vendor', text: (l) => l.license.vendor },
  actionColumn('Remove license…', { shown: () => app.may('POST /v1/licenses/remove'), label: (l) => `Remove license ${l.license.id}`, run: (l) => remove(app, l.license) }),
];

/** @param {App} app @returns {View} */
export function licenses(app) {
  const table = new Table('License entries', columns(app));
  const count = h('span', { class: 'muted' });
  const search = searchField('filter', 'Filter entries');
  const vendor = choice('vendor', { '': 'All vendors' });
  const filters = new Filters({ 'Filter license entries': search, Vendor: vendor }, () => { app.address(filters.params()); list.load(); });
  const list = reader(app, { call: 'GET /v1/licenses', ask, draw, outside: [count] }, table.el);
  const zone = dropZone(app);
  const requestButton = button('Download license request', () => app.attempt(LOADING, () => saveRequest(app)));
  let ends = '';

  /** @param {AbortSignal} signal */
  async function ask(signal) {
    if (app.status.omitted) return { licenses: [], revocations: [] };
    const answer = await get('/v1/licenses', { tenant: app.tenant }, signal);
    if (!answer.licenses.length) await app.checkServers();
    return answer;
  }

  /** @param {Api.LicenseListResponse} answer */
  function draw({ licenses: installed }) {
    const lines = installed.flatMap((license) => license.features.map((l) => ({ ...l, license, tenant: license.tenant, vendor: license.vendor, level: levelOf(app.status, license, l) })));
    const matching = lines.filter((l) => (!vendor.value || l.vendor === vendor.value)
      && matches(search.value, l.feature, l.version, editionOf(l), l.serial, l.license.id, l.vendor, l.tenant, l.state));
    offerVendors(vendor, installed);
    table.set(matching.toSorted((a, b) => (a.expiry || 'never').localeCompare(b.expiry || 'never') || byName(a.feature, b.feature)), SHOWN);
    const due = lines.filter((l) => l.level).length;
    setText(count, joined(installed.length && `${number(installed.length)} installed`, due && `${plural(due, 'entry', 'entries')} to renew`));
    if (!matching.length) return lines.length ? 'No results.' : app.noLicense;
    return matching.length > SHOWN ? `${number(matching.length - SHOWN)} more not shown. Use the filter to find them.` : '';
  }
  return {
    parts: [card('Licenses', [count, requestButton, app.may('POST /v1/trusted-keys') && trustButton(app, zone.retry), filters.el],
      app.may('POST /v1/licenses') && zone.el, list.el)],
    load: list.load,
    show: (params) => filters.restore(params),
    update() {
      requestButton.hidden = !app.status.cluster_key;
      const before = ends;
      ends = JSON.stringify(app.status.pools.map((p) => p.ends));
      if (before && before !== ends) list.load();
    },
  };
}
