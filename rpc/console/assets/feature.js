// The page of one feature shows its seats, its use over time, who holds, books and waits for seats, and who was denied.
import { h, setText, card, heading } from './dom.js';
import { joined } from './format.js';
import { multiTenant } from './pools.js';
import { featurePage } from './pages.js';
import { linkTo, paramsOf, selects } from './subject.js';
import { periodFields } from './subject-fields.js';
import { Table } from './table.js';
import { Filters } from './filters.js';
import { reader } from './reader.js';
import { poolTable } from './seats.js';
import { figures, hasData, rowKey } from './renewal.js';
import { peaks } from './peaks.js';
import { sums } from './sums.js';
import { holders } from './leases.js';
import { bookings, waiters } from './queue.js';
import { recentDenials } from './denials.js';
/** @import { App, View } from './app.js' */

const TOP = 10;

/** usageFigures shows the feature's use, as the renewal report measures it. @param {App} app */
function usageFigures(app) {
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
  return reader(app, { call: 'GET /v1/usage/renewal', ask: (signal) => app.ask('/v1/usage/renewal', {}, signal), draw }, table.el);
}

/** @param {App} app @returns {View} */
export function feature(app) {
  const { tenant = '', vendor, server, feature: name } = app.subject;
  if (!name) return { parts: [card('Feature', null, h('p', { class: 'empty', text: 'The link does not name a feature. Select one in the overview.' }))] };
  const subject = { tenant, vendor, server, feature: name };
  const ownPools = () => app.status.pools.filter((p) => selects(subject, p));
  const paidFor = () => [...new Set(app.status.pools.filter((p) => p.draw && selects(subject, { ...p, feature: p.draw.feature })).map((p) => p.feature))];
  const filters = new Filters(periodFields('feature'), () => {
    app.address({ ...paramsOf(app, 'feature', subject), ...filters.params() });
    load();
    update();
  });

  const seats = poolTable(app);
  const unlicensed = h('p', { class: 'empty' });
  const pays = h('p', { class: 'empty' });
  const held = holders(app, (l) => l.feature !== name || ownPools().length > 1);
  const [waiting, booked] = [waiters(app), bookings(app)];
  const tops = (app.onlyTotals ? [] : ['user', 'project']).map((by) => ({ by, ...sums(app, { grouping: () => by, most: TOP, brief: true }) }));
  const [overTime, used, denied] = [peaks(app), usageFigures(app), recentDenials(app)];
  const [toPlan, toDenials] = ['Plan capacity', 'All denials'].map((text) => h('a', { text }));

  function load() {
    toPlan.href = linkTo(app, 'usage', subject, { plan: '1' });
    toDenials.href = linkTo(app, 'denials', subject);
    for (const part of [held, booked, waiting, overTime, used, ...tops, denied]) part.load();
  }

  function update() {
    const pools = ownPools();
    seats.table.set(pools);
    seats.legend.hidden = !pools.length;
    setText(unlicensed, pools.length ? '' : 'No license or mirror currently provides this feature.');
    const others = paidFor();
    toPlan.hidden = !app.may('POST /v1/plan') || others.length > 0; // a pool that pays has no demand of its own
    const links = others.map((other) => featurePage(app, { ...subject, feature: other }));
    if (pays.dataset.of === links.join()) return;
    pays.dataset.of = links.join();
    pays.replaceChildren(...others.flatMap((other, i) => [i ? ', ' : 'Denials of the features that this pool pays for are listed on their own pages: ',
      h('a', { text: other, href: links[i] })]));
  }

  return {
    title: name,
    parts: [
      heading(name, joined('Feature', vendor && `vendor ${vendor}`, server && `server ${server}`, multiTenant(app.status, [subject]) && `tenant ${tenant}`), filters.el),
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
    show: (params) => filters.restore(params),
  };
}
