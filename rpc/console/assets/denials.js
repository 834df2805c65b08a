// The Denials section lists denied checkouts and their reasons, with totals for the selected period.
import { h, setText, button, card, report, Rows } from './dom.js';
import { GAP, number, plural, when, words } from './format.js';
import { get } from './api.js';
import { tenantColumn } from './pools.js';
import { Table } from './table.js';
import { Filters, choice, setOptions, period, searchField } from './filters.js';
import { reader } from './reader.js';
import { download } from './csv.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */

const PAGE = 50;
const TOP = 5;
const MAX_EXPORTED = 50_000;

/** @type {Record<string, string>} labels for the common reason codes */
const REASONS = {
  no_seats: 'no seats available',
  no_feature: 'feature not licensed',
  version: 'version not licensed',
  license_expired: 'license expired',
  not_started: 'license not yet valid',
  excluded: 'excluded by policy',
  not_included: 'not on the policy’s include list',
  max_reached: 'policy limit reached',
  reserved_for_others: 'free seats are reserved',
  too_many_requested: 'more seats requested than licensed',
  borrow_off: 'borrowing not allowed',
  borrow_none_left: 'borrow limit reached',
  borrow_too_long: 'borrow period too long',
  sessions_exceeded: 'session limit reached',
  overloaded: 'server overloaded',
};

/** @param {string} code */
const reasonText = (code) => REASONS[code] ?? words(code);

/** @param {App} app @returns {Column<Api.Denial>[]} */
const columns = (app) => [
  { name: 'Feature', text: (d) => d.feature, detail: (d) => d.version },
  tenantColumn(app),
  { name: 'Time', text: (d) => when(d.time) },
  { name: 'User', kind: 'name', text: (d) => d.user },
  { name: 'Host', kind: 'name', text: (d) => d.host },
  { name: 'Seats', kind: 'num', text: (d) => number(d.count) },
  { name: 'Reason', kind: 'text', text: (d) => reasonText(d.reason), detail: (d) => `(${d.reason})` },
  { name: 'Retryable', text: (d) => (d.final ? 'no' : 'yes') },
  { name: 'Granted at', text: (d) => when(d.served) },
];

/**
 * ranking lists the highest denial counts. Clicking an entry filters the table by it.
 * @param {string} title @param {(key: string) => void} choose
 */
function ranking(title, choose, name = (/** @type {string} */ key) => key || 'unspecified') {
  const list = h('ul');
  let most = 1;
  const rows = new Rows(list, (/** @type {Api.DenialCount} */ c) => c.key, ({ key }) => {
    const count = h('span', { class: 'muted' });
    const el = h('li', null, button(name(key), () => choose(key), 'other'), count);
    return {
      el,
      update(c) {
        setText(count, `${number(c.denials)} (${number(c.true_denials)} true)`);
        el.style.setProperty('--share', String(c.denials / most));
      },
    };
  });
  /** @param {Api.DenialCount[]} counts */
  function set(counts = []) {
    most = Math.max(1, ...counts.map((c) => c.denials));
    rows.set(counts.slice(0, TOP));
  }
  return { el: h('div', null, h('h3', { text: title }), list), set };
}

/** @param {Partial<Api.DenialsRequest>} filter */
async function save(filter) {
  const found = [];
  let token = '';
  do {
    const page = await get('/v1/denials', { ...filter, page_token: token });
    found.unshift(...page.denials);
    token = page.next_page_token;
  } while (token && found.length < MAX_EXPORTED);
  const fields = /** @type {const} */ (['time', 'tenant', 'feature', 'version', 'count', 'user', 'host', 'project', 'reason', 'served']);
  download('denials.csv', [[...fields], ...found.map((d) => fields.map((name) => d[name]))]);
  if (token) report(`The file contains only the newest ${number(found.length)} denials. To export all of them, run: seatkeeper denials -o csv`);
}

/** @param {App} app @returns {View} */
export function denials(app) {
  const search = searchField('search', 'User, host or feature');
  const feature = choice('feature', { '': 'All features' });
  const reason = choice('reason', { '': 'All reasons', ...REASONS });
  const only = choice('only', { '': 'All denials', true: 'True denials' });
  const days = period(7);
  const filters = new Filters({ Search: search, Feature: feature, Reason: reason, Show: only, ...days.fields }, () => goToPage([]));
  const narrow = (/** @type {string} */ id) => (/** @type {string} */ key) => {
    filters.restore(new URLSearchParams({ ...filters.params(), [id]: key }));
    goToPage([]);
  };
  const [features, reasons, users] = [ranking('By feature', narrow('feature')), ranking('By reason', narrow('reason'), reasonText), ranking('By user', narrow('search'))];
  const rankings = h('div', { class: 'rankings' }, features.el, reasons.el, users.el);
  const table = new Table('Denials', columns(app));
  const count = h('span', { class: 'muted' });
  const newer = button('Newer', () => goToPage(pages.slice(0, -1)));
  const older = button('Older', () => goToPage([...pages, following]));
  const pager = h('div', { class: 'pager' }, newer, older);
  /** @type {string[]} the page tokens up to the current page */
  let pages = [];
  let following = '';
  const filter = () => ({ tenant: app.tenant, search: search.value.trim(), feature: feature.value, reason: reason.value, only_true: Boolean(only.value), ...days.range() });
  const ask = () => get('/v1/denials', { ...filter(), totals: true, page_size: PAGE, page_token: pages.at(-1) });
  const list = reader(app, { call: 'GET /v1/denials', what: 'denials', ask, draw }, rankings, table.el, pager);
  const csv = button('Download CSV', () => save(filter()).catch((err) => report(`Export failed: ${app.explain(err)}`)));

  /** @param {string[]} tokens */
  function goToPage(tokens) {
    pages = tokens;
    app.address({ ...filters.params(), before: pages.at(-1) ?? '' });
    list.load();
  }

  /** @param {Api.DenialsResponse} answer */
  function draw({ denials: found, totals, next_page_token: next }) {
    following = next;
    table.set(found.toReversed());
    features.set(totals?.by_feature);
    reasons.set(totals?.by_reason);
    users.set(totals?.by_user);
    rankings.hidden = csv.hidden = !found.length;
    newer.disabled = !pages.length;
    older.disabled = !next;
    pager.hidden = newer.disabled && older.disabled;
    setText(count, totals?.denials ? `${plural(totals.denials, 'denial')}, ${number(totals.true_denials)} true, ${plural(totals.users, 'user')}` : '');
    const gap = totals?.truncated ? ` ${GAP}` : '';
    if (found.length) return `A true denial is one where the user did not get the seat within the next hour.${gap}`;
    return ([search, feature, reason, only].some((f) => f.value) ? 'No results.' : 'No denials in this period.') + gap;
  }

  const allowed = app.may('GET /v1/denials');
  return {
    parts: [card('Denials', allowed && [count, csv], allowed && filters.el, list.el)],
    every: 15_000,
    load: list.load,
    show(params) { filters.restore(params); pages = params.getAll('before'); },
    update() { setOptions(feature, app.status.pools.map((p) => p.feature)); },
  };
}
