// The page of one feature shows its seats, its use over time, who holds, books and waits for seats, and who was denied.
import { h, setText, card, heading } from './dom.js';
import { joined } from './format.js';
import { get } from './api.js';
import { multiTenant } from './pools.js';
import { featurePage, subjectParams, urlOf } from './pages.js';
import { Table } from './table.js';
import { Filters, period } from './filters.js';
import { reader } from './reader.js';
import { poolTable } from './seats.js';
import { figures, hasData, rowKey } from './renewal.js';
import { peaks } from './peaks.js';
import { sums } from './sums.js';
import { holders } from './leases.js';
import { bookings, waiters } from './queue.js';
import { recentDenials } from './denials.js';
/** @import { App, View } from './app.js' */
/** @import { Filter } from './filters.js' */

const TOP = 10;

/** usageFigures shows the feature's use, as the renewal report measures it. @param {App} app @param {() => Filter} filter */
function usageFigures(app, filter) {
  let known = false;
  /** @type {Table<Api.RenewalPool>} */
  const table = new Table('Usage by version', [
    { name: 'Version', text: (p) => (p.features.length ? p.feature : p.version), detail: (p) => joined(p.variant, p.vendor, p.server) },
    ...figures(() => known)], { key: rowKey });
  /** @param {Api.RenewalResponse} answer */
  function draw(answer) {
    known = hasData(answer);
    table.set(answer.pools);
    return answer.pools.length ? '' : 'The feature was neither licensed nor used in this period.';
  }
  return reader(app, { call: 'GET /v1/usage/renewal', ask: (signal) => get('/v1/usage/renewal', filter(), signal), draw }, table.el);
}

/** @param {App} app @param {URLSearchParams} params @returns {View} */
export function feature(app, params) {
  const [name, vendor, tenant] = [params.get('name') ?? '', params.get('vendor') ?? '', params.get('tenant') || app.oneTenant];
  if (!name) return { parts: [card('Feature', null, h('p', { class: 'empty', text: 'The link does not name a feature. Select one in the overview.' }))] };
  const subject = { tenant, vendor, feature: name };
  const mine = () => app.status.pools.filter((p) => p.tenant === tenant && (!vendor || p.vendor === vendor));
  const ownPools = () => mine().filter((p) => p.feature === name);
  const paidFor = () => [...new Set(mine().filter((p) => p.draw?.feature === name).map((p) => p.feature))];
  const days = period(30);
  const filters = new Filters(days.fields, () => {
    app.address({ name, vendor, tenant: params.get('tenant') ?? '', ...filters.params() });
    load();
  });
  const filter = () => ({ ...subject, ...days.range() });

  const seats = poolTable(app);
  const unlicensed = h('p', { class: 'empty' });
  const pays = h('p', { class: 'empty' });
  const held = holders(app, { ...subject, include_drawn: true }, (l) => l.feature !== name || ownPools().length > 1);
  const waiting = waiters(app, tenant, (place) => place.items.some((x) => x.feature === name || paidFor().includes(x.feature)));
  const booked = bookings(app, subject);
  const tops = (app.onlyTotals ? [] : ['user', 'project']).map((by) => ({ by, ...sums(app, { filter, grouping: () => by, period: days.params, most: TOP, brief: true }) }));
  const [overTime, used, denied] = [peaks(app, filter, days.params), usageFigures(app, filter), recentDenials(app, filter)];
  const [toPlan, toDenials] = ['Plan capacity', 'All denials'].map((text) => h('a', { text }));

  function load() {
    const linked = { ...subjectParams(app.status, subject), ...days.params() };
    toPlan.href = urlOf('usage', { ...linked, plan: '1' });
    toDenials.href = urlOf('denials', linked);
    for (const part of [held, booked, waiting, overTime, used, ...tops, denied]) part.load();
  }

  function update() {
    const pools = ownPools();
    seats.table.set(pools);
    seats.legend.hidden = !pools.length;
    setText(unlicensed, pools.length ? '' : 'No license or mirror currently provides this feature.');
    const others = paidFor();
    toPlan.hidden = !app.may('POST /v1/plan') || others.length > 0; // a pool that pays has no demand of its own
    if (pays.dataset.of === others.join()) return;
    pays.dataset.of = others.join();
    pays.replaceChildren(...others.flatMap((other, i) => [i ? ', ' : 'Denials of the features that this pool pays for are listed on their own pages: ',
      h('a', { text: other, href: featurePage(app.status, { ...subject, feature: other }) })]));
  }

  return {
    title: name,
    parts: [
      heading(name, joined('Feature', vendor && `vendor ${vendor}`, multiTenant(app.status, [subject]) && `tenant ${tenant}`), filters.el),
      card('Seats', null, seats.table.el, seats.legend, unlicensed),
      card('Peak concurrent use', null, overTime.el),
      card('Usage', toPlan, used.el),
      card('Current leases', held.tools, held.el),
      card('Bookings', null, booked.el),
      card('Queue', null, waiting.el),
      h('div', { class: 'pair' }, tops.map((top) => card(`Top ${top.by}s`, top.tools, top.el))),
      card('Recent denials', [denied.count, toDenials], denied.el, pays),
    ],
    load,
    update,
    show: (query) => filters.restore(query),
  };
}
