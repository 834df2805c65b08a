// The Overview section has three summary tiles, the alarms, who waits or was denied, a table of pools and charts of the last 24 hours.
import { h, setText, setAttr, card, legend, tile, Rows } from './dom.js';
import { byName, joined, nodeName, number, plural } from './format.js';
import { counted, editionOf, free, grouped, isRetired, multiTenant, productKey } from './pools.js';
import { featurePage, qualifiers } from './pages.js';
import { Filters, choice, matches, offerVendors, searchField } from './filters.js';
import { selects } from './subject.js';
import { coverageNotice } from './coverage.js';
import { REPORTS, followed } from './follow.js';
import { alarmsCard, isAboutNodes, isProblem } from './alarms.js';
import { demand } from './demand.js';
import { fullness, poolTable } from './seats.js';
import { plot } from './chart.js';
import { seriesKey } from './history.js';
/** @import { App, View } from './app.js' */

const SHOWN = 100; // the maximum number of pools in the table
const PLOTS = 8;

function nodeChip() {
  const el = h('li');
  /** @param {Api.NodeStatus} n */
  function update(n) {
    setText(el, `${nodeName(n.id)}${n.role === 'follower' ? '' : ` ${n.role}`}`);
    setAttr(el, 'data-role', n.role);
  }
  return { el, update };
}

/** @param {App} app */
function summaryTiles(app) {
  const chips = h('ul', { class: 'chips', 'aria-label': 'Nodes' });
  const nodes = new Rows(chips, (n) => n.id, nodeChip);
  const [seats, state, health] = [tile('Features at capacity'), tile('Alarm summary'), tile('Cluster', chips)];

  function drawHealth({ status, stale } = app.frame) {
    const [all, up] = [status.nodes.length, status.nodes.filter((n) => n.role !== 'unreachable').length];
    const online = all === 1 ? '1 node online' : `${up < all ? `${up} of` : 'all'} ${all} nodes online`;
    if (app.link.state === 'lost') health.set('Unknown', 'bad', '');
    else if (isRetired(status)) health.set('Node retired', 'bad', '');
    else if (stale || !status.leader) health.set('No leader', 'bad', online);
    else if (app.alarms.some(isAboutNodes)) health.set('Degraded', 'warn', online);
    else health.set('Healthy', 'ok', online);
    nodes.set(status.nodes);
  }

  function drawSeats() {
    const features = [...grouped(app.status.pools.filter(counted), (p) => `${productKey(p)} ${editionOf(p)}`).values()];
    const full = features.filter((pools) => !pools.some((p) => free(p) || p.external?.idle_headroom)).length;
    if (features.length) seats.set(`${number(full)} of ${number(features.length)}`, false, `${plural(app.status.leases, 'lease')} in total`);
    else if (app.status.omitted) seats.set('–', false, `${plural(app.status.omitted.tenants, 'tenant')} with ${plural(app.status.leases, 'lease')} in total`);
    else seats.set('–', false, app.status.pools.length ? 'No valid license has counted seats.' : app.noLicense);
  }

  function drawState() {
    const serious = app.alarms.filter(isProblem);
    const open = app.problems;
    const critical = open.filter((a) => a.severity === 'critical').length + (app.status.omitted?.critical ?? 0);
    const warnings = open.filter((a) => a.severity !== 'critical').length + (app.status.omitted?.warnings ?? 0);
    const counts = [critical && `${number(critical)} critical`, warnings && plural(warnings, 'warning')].filter(Boolean).join(', ');
    // A disconnected page must not claim that there are no alarms.
    if (app.link.state === 'lost') state.set('Unknown', 'bad', 'This node is unreachable. The data below is from its last update.');
    else if (open.length) state.set(counts, critical ? 'bad' : 'warn', '');
    else if (serious.length) state.set('None active', 'ok', `${plural(serious.length, 'alarm is', 'alarms are')} silenced.`);
    else if (app.empty) state.set('No license', 'warn', 'No license is installed, so all checkouts are denied.');
    else state.set('No alarms', 'ok', 'Nodes are healthy, and nothing expires soon.');
  }

  return { el: h('div', { class: 'tiles brief' }, seats.el, state.el, health.el), update() { drawSeats(); drawState(); drawHealth(); } };
}

/** rank orders the table: pools with waiting requests, full pools, other pools in use, unused pools, and those without seats. @param {Api.PoolStatus} p */
const rank = (p) => [p.queued, p.in_use && counted(p) && !free(p), p.in_use, p.total || p.ends.length, true].findIndex(Boolean);

/** @param {App} app @returns {View} */
export function overview(app) {
  const top = summaryTiles(app);
  const look = alarmsCard(app);
  const search = searchField('filter', 'Filter features');
  const wanted = demand(app);
  const vendor = choice('vendor', { '': 'All vendors' });
  const filters = new Filters({ 'Filter features': search, Vendor: vendor }, changed);
  const { table, legend: colours } = poolTable(app, changed);
  const rest = h('p', { class: 'empty', role: 'status' });
  const plots = h('div', { class: 'plots' });
  const curves = new Rows(plots, seriesKey, (/** @type {Api.PoolStatus} */ p) => {
    const whole = p.external ? { ...p, version: 'all versions' } : { ...p, variant: 'all editions' };
    const charted = app.past.isShared(p) ? whole : p;
    const curve = plot(p.feature, joined(qualifiers(app.status, charted), multiTenant(app.status) && p.tenant), featurePage(app, p));
    return { el: curve.el, update: (q) => curve.update(app.past.day(q)) };
  });
  const source = h('span', { class: 'muted' });
  const covered = coverageNotice();
  const day = card('Recent usage', source, covered.el, plots,
    legend({ curve: 'seats in use', total: 'seats licensed', ...(!app.isClient && { denied: 'true denials', blank: 'no data' }) }));

  let query = ''; // the applied filter; the field itself may be half typed when a frame arrives

  function changed() {
    query = search.value.trim();
    app.address({ ...filters.params(), ...table.params() });
    drawPools();
  }

  function drawPools() {
    const { pools } = app.status;
    const matching = pools.filter((p) => selects(app.subject, p) && matches(query, p.feature, p.version, editionOf(p), p.vendor, p.tenant))
      .toSorted((a, b) => byName(a.tenant, b.tenant) || byName(a.feature, b.feature));
    table.set(matching.toSorted((a, b) => rank(a) - rank(b)), SHOWN);
    offerVendors(vendor, pools);
    colours.hidden = !matching.length;
    filters.el.hidden = Boolean(app.status.omitted);
    if (matching.length) setText(rest, matching.length > SHOWN ? `${number(matching.length - SHOWN)} more not shown. Use the filter to find them.` : '');
    else setText(rest, pools.length ? `No results for “${query || vendor.value}”.` : app.noLicense);
    // Chart the most heavily used pools, but order them by name so that a chart does not move while someone reads it.
    const fullest = new Set(matching.filter((p) => p.total > 0 && app.past.wasUsed(p)).toSorted((a, b) => fullness(b) - fullness(a) || b.in_use - a.in_use).slice(0, PLOTS));
    curves.set(matching.filter((p) => fullest.has(p)));
    day.hidden = !fullest.size;
    setText(source, app.past.source());
    covered.set(app.past.records?.coverage);
  }

  return {
    parts: [top.el, look.el, wanted.el, card('Seats', filters.el, table.el, colours, rest), day],
    show(params) { filters.restore(params); table.restore(params); query = search.value; },
    update() { top.update(); look.update(); wanted.update(); drawPools(); },
    load: followed(top.el, REPORTS, () => Promise.all([wanted.load(), app.notes.load(), app.past.recall(app)])),
  };
}
