// A table of the seat hours, peaks and denials in a period, for each feature, user or other grouping.
import { h, setText, button } from './dom.js';
import { decimal, joined, number, percent } from './format.js';
import { sum, tenantColumn } from './pools.js';
import { featurePage, userPage } from './pages.js';
import { Table } from './table.js';
import { daysOf, rangeOf } from './subject.js';
import { reader } from './reader.js';
import { save } from './export.js';
import { meter } from './chart.js';
/** @import { App } from './app.js' */

/** @type {Record<string, string>} */
export const GROUPINGS = { feature: 'Feature', version: 'Version', user: 'User', group: 'Group', project: 'Project', host: 'Host', host_group: 'Host group' };

/** seatHours counts a shared seat only once. @param {Api.UsageSum} s */
const seatHours = (s) => s.charged_seconds / 3600;

/**
 * @param {App} app
 * @param {object} source
 * @param {() => string} source.grouping a key of GROUPINGS, followed by "-all" for one row over all features
 * @param {number} source.most the number of rows to show
 * @param {boolean} [source.brief] omits the columns that the page's heading already gives
 * @param {() => void} [source.sorted]
 * @param {(row: Api.UsageSum) => boolean} [source.wanted] selects the rows to show; call redraw when the selection changes
 */
export function sums(app, { grouping, most, brief, sorted, wanted = () => true }) {
  /** @type {Api.UsageSum[]} */
  let rows = [];
  /** @type {Api.Coverage | null} */
  let coverage = null;
  /** @type {Api.UsageSumsResponse | undefined} */
  let loaded;
  let by = '';
  let whole = 0;
  // A token pool or suite has a row, and so do the features that it pays for. The total counts that time only once.
  const counted = (/** @type {Api.UsageSum} */ s) => seatHours(s) - (app.subject.feature ? 0 : s.drawn_seconds / 3600);
  const share = (/** @type {Api.UsageSum} */ s) => counted(s) / whole || 0;
  /** denied marks a count that lacks the denials of a third-party server. @param {Api.UsageSum} s @param {number} n */
  const denied = (s, n) => (coverage?.external_gaps?.some((g) => !s.vendor || g.vendor === s.vendor) ? '≥ ' : '') + number(n);
  const oneFeature = () => Boolean(brief && app.subject.feature);
  /** @type {Table<Api.UsageSum>} */
  const table = new Table(`Usage by ${GROUPINGS[grouping().split('-')[0]].toLowerCase()}`, [
    ...Object.entries(GROUPINGS).slice(1).map(([key, name]) => {
      const text = (/** @type {Api.UsageSum} */ s) => s.key || `no ${name.toLowerCase()}`;
      const link = key === 'user' ? (/** @type {Api.UsageSum} */ s) => userPage(app, { tenant: s.tenant, user: s.key }) : undefined;
      return { name, text, link, value: text, by: key, shown: () => by === key };
    }),
    { name: 'Feature', text: (s) => s.feature, link: (s) => featurePage(app, s), by: 'feature', value: (s) => s.feature,
      shown: (all) => !oneFeature() && all.some((s) => s.feature) },
    { name: 'Vendor', by: 'vendor', value: (s) => s.vendor, text: (s) => s.vendor, shown: (all) => new Set(all.map((s) => s.vendor).filter(Boolean)).size > 1 },
    { ...tenantColumn(app), ...(brief && { shown: () => false }) },
    { name: 'Share of total', kind: 'wide', make: () => meter(share, (s) => (s.drawn_seconds && !counted(s) ? 'pays for others' : percent(share(s)))) },
    { name: 'Seat hours', kind: 'num strong', by: 'hours', value: seatHours, text: (s) => decimal(seatHours(s)) },
    { name: 'Peak', kind: 'num', by: 'peak', value: (s) => s.peak, text: (s) => number(s.peak), shown: () => !oneFeature() },
    { name: 'Checkouts', kind: 'num', by: 'checkouts', value: (s) => s.checkouts, text: (s) => number(s.checkouts) },
    { name: 'True denials', kind: 'num', by: 'denials', value: (s) => s.denials, text: (s) => denied(s, s.denials) },
    { name: 'Denied attempts', kind: 'num', by: 'attempts', value: (s) => s.denied_attempts, text: (s) => denied(s, s.denied_attempts), shown: () => !oneFeature() },
  ], { sorted() { sorted?.(); table.set(rows, most); } });
  const total = h('span', { class: 'muted' });
  const csv = button('Download CSV', () => {
    const keyed = (/** @type {string} */ key) => (by === 'feature' ? [] : [key]);
    const hours = (/** @type {number} */ seconds) => Number((seconds / 3600).toFixed(3));
    save(`usage-by-${by}-${daysOf(rangeOf(app.subject)).join('-to-')}`, [
      [...keyed(by), 'feature', 'tenant', 'seat_hours', 'peak', 'checkouts', 'true_denials', 'vendor', 'denied_attempts', 'drawn_hours'],
      ...table.ordered(rows).map((s) => [...keyed(s.key), s.feature, s.tenant, hours(s.charged_seconds), s.peak, s.checkouts, s.denials,
        s.vendor, s.denied_attempts, hours(s.drawn_seconds)])], coverage);
  });

  /** @param {Api.UsageSumsResponse} answer */
  function draw(answer) {
    [by] = grouping().split('-');
    coverage = answer.coverage;
    loaded = answer;
    rows = answer.sums.filter(wanted).toSorted((a, b) => seatHours(b) - seatHours(a));
    whole = sum(answer.sums, counted);
    table.set(rows, most);
    csv.hidden = !rows.length;
    setText(total, brief ? '' : joined(daysOf(rangeOf(app.subject)).join(' to '), rows.length && `${decimal(sum(rows, counted))} seat hours`));
    return [
      !rows.length && 'No results for this period.',
      rows.length > most && `${number(rows.length - most)} more in the CSV file.`,
      by === 'feature' && !brief && 'Features that nobody used are listed in the Renewal section.',
      by.endsWith('group') && 'Groups are those of the policy at the time of use. The time of a member of several groups is divided among them.',
      rows.some((s) => counted(s) < seatHours(s)) && 'The total leaves out the hours in which license tokens or suite seats paid for other features.',
    ].filter(Boolean).join(' ');
  }
  /** @param {AbortSignal} signal */
  function ask(signal) {
    const [key, all] = grouping().split('-');
    // Sums across features leave out the time that a token pool paid for, which is wrong if that pool is selected.
    return app.ask('/v1/usage/sums', { by: key, across_features: Boolean(all) && !app.subject.feature }, signal);
  }
  const list = reader(app, { call: 'GET /v1/usage/sums', ask, draw, outside: [total, csv] }, table.el);
  return { table, tools: [total, csv], ...list, redraw() { if (loaded && !total.dataset.stale) list.remark(draw(loaded)); } };
}
