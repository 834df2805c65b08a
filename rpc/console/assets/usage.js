// The Usage section shows totals for any period, charts of peak use, a weekly heatmap and capacity planning.
import { h, setText, button, card } from './dom.js';
import { DAY, GAP, day, decimal, joined, number, unlessZero } from './format.js';
import { get } from './api.js';
import { now } from './clock.js';
import { featureKey, grouped, multiTenant, sum, tenantColumn } from './pools.js';
import { Table } from './table.js';
import { Filters, choice, setOptions, period, searchField } from './filters.js';
import { reader } from './reader.js';
import { download } from './csv.js';
import { meter, plot } from './chart.js';
import { heatmap } from './heatmap.js';
import { plan } from './plan.js';
/** @import { App, View } from './app.js' */
/** @typedef {{tenant: string, feature: string, user: string, project: string, from: string, to: string}} Filter */

const SHOWN = 100;
const PLOTS = 8;
const STEPS = 200; // the maximum number of points in a chart
/** @type {Record<string, string>} */
const GROUPINGS = { feature: 'Feature', version: 'Version', user: 'User', group: 'Group', project: 'Project', host: 'Host', host_group: 'Host group' };

/** seatHours counts a shared seat only once. @param {Api.UsageSum} s */
const seatHours = (s) => s.charged_seconds / 3600;

/** @param {Filter} filter */
const daysOf = ({ from, to }) => [day(Date.parse(from)), day(to ? Date.parse(to) - 1 : now())];

/** @param {App} app @param {() => Filter} filter @param {HTMLSelectElement} grouping @param {() => void} sorted */
function sums(app, filter, grouping, sorted) {
  /** @type {Api.UsageSum[]} */
  let rows = [];
  let by = '';
  /** @type {Table<Api.UsageSum>} */
  const table = new Table('Usage', [
    ...Object.entries(GROUPINGS).slice(1).map(([key, name]) => {
      const text = (/** @type {Api.UsageSum} */ s) => s.key || `no ${name.toLowerCase()}`;
      return { name, text, value: text, by: key, shown: () => by === key };
    }),
    { name: 'Feature', by: 'feature', optional: true, value: (s) => s.feature, text: (s) => s.feature },
    tenantColumn(app),
    { name: 'Relative use', kind: 'wide', make: () => meter((s) => seatHours(s) / seatHours(rows[0])) },
    { name: 'Seat hours', kind: 'num strong', by: 'hours', value: seatHours, text: (s) => decimal(seatHours(s)) },
    { name: 'Peak', kind: 'num', by: 'peak', value: (s) => s.peak, text: (s) => number(s.peak) },
    { name: 'Checkouts', kind: 'num', by: 'checkouts', value: (s) => s.checkouts, text: (s) => number(s.checkouts) },
    { name: 'True denials', kind: 'num', by: 'denials', value: (s) => s.denials, text: (s) => unlessZero(s.denials) },
  ], { sorted() { sorted(); table.set(rows, SHOWN); } });
  const total = h('span', { class: 'muted' });
  const csv = button('Download CSV', () => {
    const keyed = (/** @type {string} */ key) => (by === 'feature' ? [] : [key]);
    download(`usage-by-${by}-${daysOf(filter()).join('-to-')}.csv`, [
      [...keyed(by), 'feature', 'tenant', 'seat_hours', 'peak', 'checkouts', 'true_denials'],
      ...table.ordered(rows).map((s) => [...keyed(s.key), s.feature, s.tenant, Number(seatHours(s).toFixed(3)), s.peak, s.checkouts, s.denials])]);
  });
  csv.hidden = true;

  /** @param {Api.UsageSumsResponse} answer */
  function draw(answer) {
    [by] = grouping.value.split('-');
    rows = answer.sums.toSorted((a, b) => seatHours(b) - seatHours(a));
    table.set(rows, SHOWN);
    csv.hidden = !rows.length;
    setText(total, joined(daysOf(filter()).join(' to '), by === 'feature' && `${decimal(sum(rows, seatHours))} seat hours`));
    return [
      !rows.length && 'No results for this period.',
      rows.length > SHOWN && `${number(rows.length - SHOWN)} more rows are in the CSV file.`,
      by.endsWith('group') && 'Usage is grouped by the current policy. A member of several groups is counted in each.',
      answer.truncated && GAP,
    ].filter(Boolean).join(' ');
  }
  function ask() {
    const [key, all] = grouping.value.split('-');
    return get('/v1/usage/sums', { ...filter(), by: key, across_features: Boolean(all) });
  }
  return { table, tools: [total, csv], ...reader(app, { call: 'GET /v1/usage/sums', what: 'usage', ask, draw }, table.el) };
}

/** @param {App} app @param {() => Filter} filter */
function peaks(app, filter) {
  const plots = h('div', { class: 'plots' });
  const range = () => ({ from: Date.parse(filter().from), until: Date.parse(filter().to) || now() });
  function ask() {
    const { from, until } = range();
    const least = (until - from) / STEPS;
    const step = [DAY / 96, DAY / 24, DAY / 6].find((ms) => ms >= least) ?? Math.ceil(least / DAY) * DAY;
    return get('/v1/usage/concurrency', { ...filter(), step_ms: String(step) });
  }
  /** @param {Api.ConcurrencyResponse} answer */
  function draw(answer) {
    const features = [...grouped(answer.points, featureKey).values()].toSorted((a, b) => sum(b, (p) => p.mean) - sum(a, (p) => p.mean));
    plots.replaceChildren(...features.slice(0, PLOTS).map((points) => {
      const curve = plot(points[0].feature, multiTenant(app.status) ? points[0].tenant : '', { live: false });
      curve.update({ ...range(), points: points.map((p) => ({ t: Date.parse(p.start), used: p.peak, total: 0 })) });
      return curve.el;
    }));
    if (!features.length) return 'No seats were in use in this period.';
    return features.length > PLOTS ? `Showing the ${PLOTS} most used features. Select a feature to see another.` : '';
  }
  return reader(app, { call: 'GET /v1/usage/concurrency', what: 'usage', ask, draw }, plots);
}

/** @param {App} app @returns {View} */
export function usage(app) {
  const grouping = choice('rows', Object.fromEntries(Object.entries(GROUPINGS).flatMap(([key, name]) => (
    ['feature', 'version'].includes(key) ? [[key, name]] : [[`${key}-all`, name], [key, `${name} and feature`]]))));
  const feature = choice('feature', { '': 'All features' });
  const [user, project] = [searchField('user', 'Exact name'), searchField('project', 'Exact name')];
  const days = period(30);
  const filters = new Filters({ 'Group by': grouping, ...days.fields, Feature: feature, User: user, Project: project }, () => { remember(); load(); });
  const filter = () => ({ tenant: app.tenant, feature: feature.value, user: user.value.trim(), project: project.value.trim(), ...days.range() });
  const added = sums(app, filter, grouping, remember);
  if (!app.may('GET /v1/usage/sums')) return { parts: [card('Usage', null, added.el)], load: added.load };
  const [overTime, week, planner] = [peaks(app, filter), heatmap(app, filter), plan(app, filter)];

  function remember() { app.address({ ...filters.params(), ...added.table.params() }); }

  // Load the reports one at a time, because each one scans all records of the period.
  async function load() {
    for (const part of [added, overTime, week]) await part.load();
  }
  return {
    parts: [card('Usage', added.tools, filters.el, added.el), card('Peak concurrent use', null, overTime.el), week.el, planner.el],
    load,
    show(params) { filters.restore(params); added.table.restore(params); },
    update() { setOptions(feature, app.status.pools.map((p) => p.feature)); planner.update(); },
  };
}
