// The Overview section has three summary tiles, the alerts, a table of pools and charts of the last 24 hours.
import { h, setText, setAttr, card, legend, Rows } from './dom.js';
import { DAY, NO_LICENCE, instant, joined, lastDay, nodeName, number, plural, unlessZero } from './format.js';
import { get } from './api.js';
import { now } from './clock.js';
import { allocationsOf, counted, ending, endsOf, free, multiTenant, sum, versionKey } from './pools.js';
import { Table } from './table.js';
import { Filters, matches, searchField } from './filters.js';
import { findings } from './findings.js';
import { spark, plot } from './chart.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */

const SHOWN = 100; // the maximum number of pools in the table
const PLOTS = 8;

/** @param {string} label @param {HTMLElement} foot */
function tile(label, foot) {
  const value = h('p', { class: 'value' });
  const more = h('p', { class: 'muted' });
  /** @param {string} answer @param {string | false} level @param {string} detail */
  function set(answer, level, detail) {
    setText(value, answer);
    setAttr(value, 'data-level', level);
    setText(more, detail);
  }
  return { el: h('section', { class: 'tile', 'aria-label': label }, h('h2', { text: label }), value, more, foot), set };
}

// bar creates a stacked bar that shows the used, overdue and reserved seats of one or more pools.
function bar() {
  const parts = ['used', 'late', 'kept'].map((kind) => h('i', { class: kind }));
  const el = h('span', { class: 'bar', role: 'img' }, parts);
  /** @param {Api.PoolStatus[]} pools */
  function update(...pools) {
    const [total, used, kept] = [sum(pools, (p) => p.total), sum(pools, (p) => p.in_use), sum(pools, (p) => p.reserved)];
    const late = Math.min(used, sum(pools, (p) => p.expiring));
    [used - late, late, kept].forEach((n, i) => { parts[i].style.width = `${(n / Math.max(total, used + kept, 1)) * 100}%`; });
    el.hidden = !pools.some(counted);
    setAttr(el, 'aria-label', `${used} of ${total} in use, ${late} overdue, ${kept} reserved, ${sum(pools, free)} free`);
  }
  return { el, update };
}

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
  const share = bar();
  const denied = h('a', { href: '#denials?days=1&only=true', hidden: true });
  const [leader, seats, state] = [tile('Leader', chips), tile('Available seats', share.el), tile('Alert summary', denied)];

  function drawLeader({ status, stale } = app.frame) {
    const led = !stale && status.leader;
    const [all, up] = [status.nodes.length, status.nodes.filter((n) => n.role !== 'unreachable').length];
    const answering = all === 1 ? '1 node online' : `${up < all ? `${up} of` : 'all'} ${all} nodes online`;
    leader.set(nodeName(led || ''), !led && 'bad', joined(answering, `epoch ${number(status.epoch)}`, `index ${number(status.raft_index)}`));
    nodes.set(status.nodes);
  }

  function drawSeats() {
    const pools = app.status.pools.filter(counted);
    const open = sum(pools, free);
    const detail = joined(`of ${number(sum(pools, (p) => p.total))}`, `${number(sum(pools, (p) => p.in_use))} in use`, plural(app.status.leases, 'lease'));
    if (pools.length) seats.set(number(open), !open && 'warn', detail);
    else seats.set('–', false, app.status.pools.length ? 'No valid license has counted seats.' : NO_LICENCE);
    share.update(...pools);
  }

  function drawState() {
    const serious = app.findings.filter((f) => f.level !== 'note');
    const open = serious.filter((f) => !app.notes.of(f));
    const critical = open.filter((f) => f.level === 'bad').length;
    const warnings = open.length - critical;
    const counts = [critical && `${number(critical)} critical`, warnings && plural(warnings, 'warning')].filter(Boolean).join(', ');
    // A disconnected page must not claim that there are no alerts.
    if (app.link.state === 'lost') state.set('Unknown', 'bad', 'This node is unreachable. The data below is from its last update.');
    else if (open.length) state.set(counts, critical ? 'bad' : 'warn', open[0].text);
    else if (serious.length) state.set('None active', 'ok', `${plural(serious.length, 'alert is', 'alerts are')} silenced.`);
    else state.set('No alerts', 'ok', 'Nodes are healthy, seats are available and licenses are valid.');
  }

  async function load() {
    if (!app.may('GET /v1/denials')) return;
    const answer = await get('/v1/denials', { tenant: app.tenant, from: instant(now() - DAY), totals: true, page_size: 1 }).catch(() => null);
    const count = Number(answer?.totals?.true_denials ?? 0);
    setText(denied, `${plural(count, 'true denial')} in the last 24 hours`);
    denied.hidden = !count;
  }
  return { el: h('div', { class: 'tiles' }, leader.el, seats.el, state.el), load, update() { drawLeader(); drawSeats(); drawState(); } };
}

/** @param {Api.PoolStatus} p */
const fullness = (p) => (counted(p) ? p.in_use / p.total : 0);

/** @param {App} app @returns {Column<Api.PoolStatus>[]} */
function columns(app) {
  /** @param {Api.PoolStatus} p */
  const end = (p) => (endsOf(p).length ? ending(app.status, p, endsOf(p)[0])
    : { level: '', date: p.total || p.expiry ? lastDay(p.expiry, p.tz) : 'no valid license', text: p.expiry && 'renewed' });
  const today = () => {
    const line = spark();
    return { el: line.el, update: (/** @type {Api.PoolStatus} */ p) => line.update(app.past.day(p)) };
  };
  return [
    { name: 'Feature', by: 'feature', value: (p) => `${p.feature} ${p.version}`, text: (p) => p.feature, link: (p) => allocationsOf(app.status, p),
      detail: (p) => joined(p.version, multiTenant(app.status) && p.tenant, p.vendor) },
    { name: 'Utilization', kind: 'wide', by: 'use', value: fullness, make: bar },
    { name: 'In use', kind: 'num', by: 'seats', value: (p) => p.in_use, text: (p) => number(p.in_use) + (p.uncounted ? ', uncounted' : ` of ${number(p.total)}`) },
    { name: 'Free', kind: 'num strong', by: 'free', value: (p) => (p.uncounted ? Infinity : free(p)), text: (p) => (counted(p) ? number(free(p)) : ''),
      level: (p) => counted(p) && !free(p) && 'warn' },
    { name: 'Overdue', kind: 'num', by: 'late', value: (p) => p.expiring, text: (p) => unlessZero(p.expiring) },
    { name: 'Queued', kind: 'num', by: 'queued', value: (p) => p.queued, text: (p) => unlessZero(p.queued) },
    { name: 'Reserved', kind: 'num', by: 'kept', value: (p) => p.reserved, text: (p) => unlessZero(p.reserved),
      hint: (p) => p.reserved_for.map((r) => `${r.seats} for ${r.who_type} ${r.who}`).join(', ') },
    { name: 'Today', kind: 'day', make: today },
    { name: 'Expires', kind: 'ends', by: 'ends', value: (p) => end(p).date, text: (p) => end(p).date, level: (p) => end(p).level,
      detail: (p) => end(p).text.replace(/^license /, '') },
  ];
}

/** @param {App} app @returns {View} */
export function overview(app) {
  const top = summaryTiles(app);
  const look = findings(app);
  const search = searchField('filter', 'Filter features');
  const filters = new Filters({ 'Filter features': search }, changed);
  // The row key includes the index, because two pools of one version can differ only in terms that the status omits.
  const table = new Table('Seats by feature', columns(app), { key: (p) => `${versionKey(p)}/${app.status.pools.indexOf(p)}`, sorted: changed });
  const colours = legend({ used: 'in use', late: 'heartbeat overdue', kept: 'reserved', free: 'free' });
  const rest = h('p', { class: 'empty', role: 'status' });
  const plots = h('div', { class: 'plots' });
  const curves = new Rows(plots, versionKey, (/** @type {Api.PoolStatus} */ p) => {
    const curve = plot(p.feature, joined(p.version, multiTenant(app.status) && p.tenant));
    return { el: curve.el, update: (q) => curve.update(app.past.day(q)) };
  });
  const source = h('span', { class: 'muted' });
  const day = card('Recent usage', source, plots, legend({ curve: 'seats in use', total: 'seats licensed' }));

  let query = ''; // the applied filter; the field itself may be half typed when a frame arrives

  function changed() {
    query = search.value.trim();
    app.address({ ...filters.params(), ...table.params() });
    drawPools();
  }

  function drawPools() {
    const { pools } = app.status;
    const matching = pools.filter((p) => matches(query, p.feature, p.version, p.vendor, p.tenant));
    table.set(matching, SHOWN);
    colours.hidden = !matching.length;
    if (matching.length) setText(rest, matching.length > SHOWN ? `${number(matching.length - SHOWN)} more not shown. Use the filter to find them.` : '');
    else setText(rest, pools.length ? `No results for “${query}”.` : NO_LICENCE);
    // Chart the most heavily used pools, but order them by name so that a chart does not move while someone reads it.
    const fullest = new Set(matching.filter((p) => p.total > 0).toSorted((a, b) => fullness(b) - fullness(a) || b.in_use - a.in_use).slice(0, PLOTS));
    curves.set(matching.filter((p) => fullest.has(p)));
    day.hidden = !fullest.size;
    setText(source, app.past.source());
  }

  return {
    parts: [top.el, look.el, card('Seats', filters.el, table.el, colours, rest), day],
    every: 30_000,
    show(params) { filters.restore(params); table.restore(params); query = search.value; },
    update() { top.update(); look.update(); drawPools(); },
    load() { top.load(); app.notes.load(); app.past.recall(app); },
  };
}
