// The Denials section lists denied checkouts and their reasons, with totals for the selected period.
import { h, setText, setAttr, button, card, Rows } from './dom.js';
import { instant, joined, number, plural, when } from './format.js';
import { now } from './clock.js';
import { multiTenant, tenantColumn } from './pools.js';
import { featureColumn, featurePage, userColumn, userPage } from './pages.js';
import { Table } from './table.js';
import { Filters, choice, searchField } from './filters.js';
import { rangeOf } from './subject.js';
import { periodFields, subjectFields } from './subject-fields.js';
import { pager } from './pager.js';
import { reader } from './reader.js';
import { lowerBound } from './coverage.js';
import { exportButton } from './export.js';
import { DENIED, denialAdvice, denialCause } from './reasons.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */

const PAGE = 50;
const FEW = 10; // the number of denials on the page of a feature or user
const TOP = 5;
const OWN = 'Only your own denials are shown.';

/** @param {Api.Denial} d */
const cause = (d) => (d.paid_by && d.reason === 'no_seats' ? `not enough ${d.paid_by} available` : denialCause(d.reason));

/** @param {Api.Denial} d */
const isTrue = (d) => !d.retry && !d.served;

/** outcome avoids the reports' terms for an end user. @param {App} app @param {Api.Denial} d */
function outcome(app, d) {
  if (d.served) return `granted at ${when(d.served)}`;
  if (app.isClient) return d.retry ? 'denied again' : 'denied';
  return isTrue(d) ? 'true denial' : 'retry';
}

/** @param {App} app @returns {Column<Api.Denial>[]} */
const columns = (app) => [
  featureColumn(app),
  tenantColumn(app),
  { name: 'Time', text: (d) => when(d.time) },
  userColumn(app),
  { name: 'Host', kind: 'name', text: (d) => d.host },
  { name: 'Seats', kind: 'num', text: (d) => number(d.count) },
  { name: 'Reason', kind: 'text line', text: cause, detail: (d) => (app.isClient ? '' : `(${d.reason})`) },
  { name: 'Rule', under: true, optional: true, text: (d) => d.rule ?? '' },
  { name: 'Retryable', text: (d) => (d.final ? 'no' : 'yes'), shown: () => !app.isClient },
  { name: 'Outcome', text: (d) => outcome(app, d) },
];

/** @param {Api.Coverage | null} [coverage] */
const none = (coverage) => (lowerBound(coverage) ? 'No denials were recorded. Those at third-party license servers are unknown.' : 'No denials in this period.');

/** @param {App} app @param {{denials: number, true_denials: number}} c */
const counts = (app, c) => `${plural(c.true_denials, app.isClient ? 'denial' : 'true denial')}, ${plural(c.denials, 'attempt')}`;

/**
 * recentDenials lists the newest denials of one feature or user.
 * @param {App} app
 * @param {Column<Api.Denial>} [action] is given on a user's page, where the list also says what to do
 */
export function recentDenials(app, action) {
  const [feature, ...rest] = columns(app).filter((c) => !['Tenant', 'Retryable', action && 'User'].includes(c.name));
  const kept = [{ ...feature, shown: (/** @type {Api.Denial[]} */ all) => Boolean(action) || all.some((d) => d.variant) }, ...rest];
  /** @type {Table<Api.Denial>} */
  const table = new Table('Denials', action
    ? [...kept.map((c) => (c.name === 'Reason' ? { ...c, detail: undefined } : c)),
      { name: 'What to do', kind: 'text line', text: (d) => (d.served ? 'Nothing. The request was granted later.' : denialAdvice(d.reason)) }, action]
    : kept);
  const count = h('span', { class: 'muted' });
  /** @param {Api.DenialsResponse} answer */
  function draw({ denials: found, totals, coverage, next_page_token: more }) {
    table.set(found.toReversed());
    setText(count, totals?.denials ? counts(app, totals) : '');
    if (app.isClient && !action) return OWN;
    if (!found.length) return `${none(coverage)}${action ? ' If a checkout failed anyway, run seatkeeper doctor on the computer where it failed.' : ''}`;
    return more && `Showing the newest ${FEW} attempts.`;
  }
  const ask = (/** @type {AbortSignal} */ signal) => app.ask('/v1/denials', { totals: true, page_size: FEW }, signal);
  return { count, ...reader(app, { call: 'GET /v1/denials', ask, draw, outside: [count] }, table.el) };
}

/**
 * ranking lists the highest denial counts. Clicking a count filters the table by its entry.
 * @param {string} title @param {(c: Api.DenialCount) => void} choose
 * @param {{name: (c: Api.DenialCount) => string, link?: (c: Api.DenialCount) => string}} entry
 */
function ranking(title, choose, { name, link }) {
  const list = h('ul');
  let all = 1;
  const rows = new Rows(list, (/** @type {Api.DenialCount} */ c) => `${c.tenant}/${c.vendor}/${c.key}`, (first) => {
    const label = h('a');
    const count = button('', () => choose(first), 'other');
    count.disabled = !first.key; // an empty filter would select everything
    const el = h('li', null, label, count);
    return {
      el,
      update(c) {
        setText(label, name(c));
        setAttr(label, 'href', link?.(c) || null);
        setText(count, `${number(c.true_denials)} true, ${plural(c.denials, 'attempt')}`);
        setAttr(count, 'aria-label', `Show only ${name(c)}: ${count.textContent}`);
        el.style.setProperty('--share', String(c.denials / all));
      },
    };
  });
  /** @param {Api.DenialCount[] | undefined} entries @param {number | undefined} total */
  function set(entries, total) {
    all = total || 1;
    rows.set(entries?.slice(0, TOP) ?? []);
  }
  return { el: h('div', null, h('h3', { text: title }), list), set };
}

/** @param {App} app @returns {View} */
export function denials(app) {
  const search = searchField('search', 'User, host or feature');
  const subject = subjectFields(app);
  const reason = choice('reason', { '': 'All reasons', ...Object.fromEntries(Object.keys(DENIED).map((code) => [code, denialCause(code)])) });
  const only = choice('only', { '': 'All attempts', true: 'True denials' });
  const filters = new Filters({ Search: search, ...subject.fields, Reason: reason, ...(!app.isClient && { Show: only }), ...periodFields('denials') }, () => pages.open());
  /** @type {Api.DenialCount[]} */
  let byFeature = [];
  const tenantOf = (/** @type {Api.DenialCount} */ c) => (multiTenant(app.status, byFeature) ? c.tenant : '');
  const vendorOf = (/** @type {Api.DenialCount} */ c) => (byFeature.some((x) => x.key === c.key && x.tenant === c.tenant && x.vendor !== c.vendor) ? c.vendor : '');
  /** @param {Api.DenialCount} c */
  function name(c) {
    const owners = joined(vendorOf(c), tenantOf(c));
    return (c.key || 'unspecified') + (owners && ` (${owners})`);
  }
  const features = ranking('By feature', (c) => narrow({ feature: c.key, tenant: tenantOf(c), vendor: vendorOf(c) }),
    { name, link: (c) => featurePage(app, { tenant: c.tenant, vendor: c.vendor, feature: c.key }) });
  const reasons = ranking('By reason', (c) => narrow({ reason: c.key }), { name: (c) => denialCause(c.key) });
  const users = ranking('By user', (c) => narrow({ user: c.key, tenant: tenantOf(c) }),
    { name, link: (c) => userPage(app, { tenant: c.tenant, user: c.key }) });
  const rankings = h('div', { class: 'rankings' }, features.el, reasons.el, users.el);
  const table = new Table('Denials', columns(app));
  const count = h('span', { class: 'muted' });
  const pages = pager(app, { table: table.el, param: 'before', labels: ['Newer', 'Older'], params: () => filters.params(), load: () => list.load() });
  const filter = () => ({ search: search.value.trim(), reason: reason.value, only_true: Boolean(only.value) });
  const ask = (/** @type {AbortSignal} */ signal) => app.ask('/v1/denials', { ...filter(), totals: true, page_size: PAGE, page_token: pages.token() }, signal);
  const csv = exportButton(app, {
    name: 'denials',
    fields: ['time', 'tenant', 'feature', 'version', 'count', 'user', 'host', 'project', 'reason', 'served', 'vendor', 'retry', 'rule', 'variant', 'true_denial'],
    path: '/v1/denials',
    params: () => ({ ...filter(), oldest_first: true, to: rangeOf(app.subject).to || instant(now() + 1000) }), // a fixed end, so that new denials cannot prolong the export
    items: (page) => page.denials.map((d) => ({ ...d, true_denial: isTrue(d) })),
  });
  const list = reader(app, { call: 'GET /v1/denials', ask, draw, outside: [count, csv] }, rankings, table.el, pages.el);

  /** narrow adds filters to the current ones. @param {Record<string, string>} params */
  function narrow(params) {
    filters.restore(new URLSearchParams([...Object.entries(params).filter(([, value]) => value), ...Object.entries(filters.params())]));
    subject.update();
    pages.open();
  }

  /** @param {Api.DenialsResponse} answer */
  function draw({ denials: found, totals, coverage, next_page_token: next }) {
    byFeature = totals?.by_feature ?? [];
    table.set(found.toReversed());
    features.set(totals?.by_feature, totals?.denials);
    reasons.set(totals?.by_reason, totals?.denials);
    users.set(totals?.by_user, totals?.denials);
    csv.hidden = !found.length;
    rankings.hidden = !found.length || app.isClient;
    pages.set(next);
    setText(count, totals?.denials ? `${counts(app, totals)}, ${plural(totals.users, 'user')}` : '');
    if (app.isClient) return OWN;
    if (found.length) return 'A true denial is a request that did not get its seats within an hour. Its retries count only as attempts.';
    return subject.chosen() || [search, reason, only].some((f) => f.value) ? 'No results.' : none(coverage);
  }

  const allowed = app.may('GET /v1/denials');
  return {
    parts: [card('Denials', allowed && [count, csv], allowed && filters.el, list.el)],
    load: () => Promise.all([list.load(), subject.recall()]),
    show(params) { filters.restore(params); pages.restore(params); },
    update: subject.update,
  };
}
