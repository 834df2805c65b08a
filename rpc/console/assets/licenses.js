// The Licenses section lists the installed licenses and highlights those that expire soon.
import { h, setText, card, facts, button, LOADING } from './dom.js';
import { byName, dayIn, howSoon, joined, lastDay, number, plural, sentence, words } from './format.js';
import { convert, get, post } from './api.js';
import { saveFile } from './csv.js';
import { editionOf, ending, multiTenant, tenantColumn, today } from './pools.js';
import { featureColumn } from './pages.js';
import { Table, actionColumn } from './table.js';
import { Filters, choice, matches, offerVendors, searchField } from './filters.js';
import { reader } from './reader.js';
import { confirm } from './dialog.js';
import { selects } from './subject.js';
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
  const request = { tenant, id, vendor };
  /** @param {AbortSignal} signal */
  async function load(signal) {
    if (!(await get('/v1/licenses', request, signal)).licenses.length) return `License ${id} from ${vendor} has been removed`;
    const { preview, warnings } = await post('/v1/licenses/remove/check', request, signal);
    return {
      preview,
      warnings: ['All entries of the license are removed, so new checkouts may be denied. To install the license again, you need its file.', ...warnings.map(sentence)],
      body: [!preview?.impacts.length && h('p', { text: 'No running or waiting program is affected.' })],
    };
  }
  /** @param {import('./dialog.js').Loaded} loaded */
  async function run({ preview }) {
    const { warnings } = await post('/v1/licenses/remove', { ...request, expected_version: preview?.version });
    return [`Removed license ${id} from ${vendor}`, ...warnings].join('; ');
  }
  confirm(app, { id: 'remove', title: `Remove license ${id}?`, yes: 'Remove license', danger: true, load, run },
    facts({ Vendor: vendor, Tenant: multiTenant(app.status, [license]) && tenant }));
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
  { name: 'License', kind: 'name', text: (l) => l.license.id, detail: (l) => (l.license.final ? '(final)' : '') },
  { name: 'Vendor', text: (l) => l.license.vendor },
  actionColumn('Remove license…', { shown: () => app.may('POST /v1/licenses/remove'), label: (l) => `Remove license ${l.license.id}`, run: (l) => remove(app, l.license) }),
];

/** @param {App} app @returns {View} */
export function licenses(app) {
  const table = new Table('License entries', columns(app));
  /** @type {Table<Api.License>} */
  const revoked = new Table('Revocations', [
    { name: 'License', text: (l) => l.id, detail: (l) => (l.final ? '(final)' : '') },
    /** @type {Column<Api.License>} */ (tenantColumn(app)),
    { name: 'Vendor', text: (l) => l.vendor },
    { name: 'Revocation issued', text: (l) => l.issued.slice(0, 10) },
  ]);
  const revokedCard = card('Revoked licenses', null, revoked.el);
  revokedCard.hidden = true;
  const count = h('span', { class: 'muted' });
  const search = searchField('filter', 'Filter entries');
  const vendor = choice('vendor', { '': 'All vendors' });
  const filters = new Filters({ 'Filter license entries': search, Vendor: vendor }, () => { app.address(filters.params()); list.load(); });
  const list = reader(app, { call: 'GET /v1/licenses', ask, draw, outside: [count, revokedCard] }, table.el);
  const zone = dropZone(app);
  const requestButton = button('Download license request', () => app.attempt(LOADING, () => saveRequest(app)));
  let ends = '';

  /** @param {AbortSignal} signal */
  async function ask(signal) {
    if (app.status.omitted) return { licenses: [], revocations: [] };
    const answer = await app.ask('/v1/licenses', {}, signal);
    if (!answer.licenses.length) await app.checkServers();
    return answer;
  }

  /** @param {Api.LicenseListResponse} answer */
  function draw({ licenses: installed, revocations }) {
    const lines = installed.flatMap((license) => license.features.map((l) => ({ ...l, license, tenant: license.tenant, vendor: license.vendor, level: levelOf(app.status, license, l) })));
    const matching = lines.filter((l) => selects(app.subject, l)
      && matches(search.value, l.feature, l.version, editionOf(l), l.serial, l.license.id, l.vendor, l.tenant, l.state));
    offerVendors(vendor, [...installed, ...revocations]);
    revoked.set(revocations.filter((l) => selects(app.subject, l) && matches(search.value, l.id, l.vendor, l.tenant)), SHOWN);
    revokedCard.hidden = revoked.el.hidden;
    table.set(matching.toSorted((a, b) => (a.expiry || 'never').localeCompare(b.expiry || 'never') || byName(a.feature, b.feature)), SHOWN);
    const due = lines.filter((l) => l.level).length;
    setText(count, joined(installed.length && `${number(installed.length)} installed`, due && `${plural(due, 'entry', 'entries')} to renew`));
    if (!matching.length) return lines.length ? 'No results.' : app.noLicense;
    return matching.length > SHOWN ? `${number(matching.length - SHOWN)} more not shown. Use the filter to find them.` : '';
  }
  return {
    parts: [card('Licenses', [count, requestButton, app.may('POST /v1/trusted-keys') && trustButton(app, zone.retry), filters.el],
      app.may('POST /v1/licenses') && zone.el, list.el), revokedCard],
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
