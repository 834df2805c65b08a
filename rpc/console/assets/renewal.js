// The Renewal section compares each licensed pool with its use, and shows what the pools cost.
import { h, setText, setAttr, button, card, tile } from './dom.js';
import { UNKNOWN, ZONE, day, decimal, instant, joined, lastDay, money, number, plural, signedMoney } from './format.js';
import { Problem } from './api.js';
import { grouped, levelOf, multiTenant, sum, versionKey } from './pools.js';
import { featurePage, poolsOf } from './pages.js';
import { Table } from './table.js';
import { Filters, choice, searchField, setOptions, showField } from './filters.js';
import { daysOf } from './subject.js';
import { periodFields } from './subject-fields.js';
import { REST } from './follow.js';
import { reader } from './reader.js';
import { save } from './export.js';
import { renewalLines } from './renewal-csv.js';
import { COST_BY, costs } from './costs.js';
import { namedBox, priceCell, sharedPrices } from './price-field.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */
/** @typedef {Api.RenewalPool} Pool */

const SHOWN = 500;
const RECOMPUTE = 5 * 60_000; // unless a license, policy or price has changed
const MIN_DAYS = 21; // of data for a recommendation
const VIEWS = { '': 'Main columns', columns: 'All columns', features: 'All columns and features' };
// DETAILS has the sort keys of the columns that are shown only on request.
const DETAILS = new Set(['p95', 'hours_at_capacity', 'users', 'checkouts', 'seat_hours', 'last_use', 'observed_days']);

/** rowKey tells apart the rows of one feature on several servers, and its editions. @param {Pool} p */
export const rowKey = (p) => JSON.stringify([versionKey(p), p.variant, p.server, p.features.length]);

/** hasData reports whether the period of a report has any data. @param {Api.RenewalResponse} answer */
export const hasData = ({ pools }) => pools.some((p) => p.recommended !== undefined || p.peak > 0);

/** lacksData reports whether the history has too little about a pool for a zero to mean that it was not used. @param {Pool} p */
const lacksData = (p) => p.recommended === undefined && p.observed_days < MIN_DAYS && !p.peak && !p.denials && !p.waits;

/** @param {Pool} p */
function recommendation(p) {
  if (p.paid_by) return `see ${p.paid_by}`;
  const { recommended, recommended_low: low = 0, recommended_high: high = 0 } = p;
  if (recommended === undefined) return UNKNOWN;
  if (low < high) return `~${number(recommended)}`;
  return `${p.lower_bound && !p.warnings.length ? '≥ ' : ''}${number(recommended)}`; // with a warning, it may also be too high
}

/** payersOf returns the rows that pay for a row. A purchase has none. @param {Pool} p @param {Pool[]} pools */
const payersOf = (p, pools) => (p.paid_by ? pools.filter((q) => q !== p && q.tenant === p.tenant && (q.feature === p.paid_by || q.features.includes(p.feature))) : []);

/** @param {Pool} p */
const doubtOf = (p, warnings = p.warnings) => [...warnings, p.no_recommendation].join(' ').trim();

/**
 * warningsOf returns a sentence for each of the rows that has a warning, unless a row that pays for it has the same one.
 * @param {Pool[]} rows @param {Pool[]} pools all rows of the report
 */
const warningsOf = (rows, pools = rows) => rows.flatMap((p) => {
  const own = p.warnings.filter((text) => !payersOf(p, pools).some((q) => q.warnings.includes(text)));
  return own.length ? [`Warning for ${joined(p.feature, p.variant, p.server)}: ${doubtOf(p, own)}`] : [];
});

/**
 * figures returns the columns that describe the use of a pool.
 * @param {() => boolean} anyData reports whether the period has any data
 * @returns {Column<Pool>[]}
 */
export function figures(anyData) {
  const known = (/** @type {Pool} */ p) => anyData() && !lacksData(p);
  /** @type {(name: string, by: 'peak' | 'p95' | 'hours_at_capacity' | 'users' | 'denials' | 'checkouts' | 'seat_hours', format?: (n: number) => string) => Column<Pool>} */
  const figure = (name, by, format = number) => ({ name, by, kind: 'num', value: (p) => p[by] ?? -1, text: (p) => (known(p) && p[by] !== undefined ? format(p[by]) : UNKNOWN) });
  const full = figure('Hours at capacity', 'hours_at_capacity', decimal);
  const atLeast = (/** @type {Pool} */ p, /** @type {number} */ n) => `${p.lower_bound ? '≥ ' : ''}${number(n)}`;
  return [
    figure('Peak', 'peak'),
    figure('95th percentile', 'p95'),
    { ...full, text: (p) => (p.uncounted ? '' : full.text?.(p) ?? '') },
    figure('Users', 'users'),
    figure('Checkouts', 'checkouts'),
    figure('Seat hours', 'seat_hours', (n) => number(n < 100 ? n : Math.round(n))),
    { ...figure('True denials', 'denials'), text: (p) => (known(p) ? atLeast(p, p.denials) : UNKNOWN), level: (p) => p.denials > 0 && 'warn' },
    { name: 'Waits', kind: 'num stacked', by: 'waits', value: (p) => p.hours_waited, shown: (pools) => pools.some((p) => p.waits),
      text: (p) => (known(p) ? number(p.waits) : UNKNOWN), detail: (p) => (p.waits ? `(${decimal(p.hours_waited)} h)` : ''), level: (p) => p.waits > 0 && 'warn' },
    { name: 'Last use', by: 'last_use', value: (p) => p.last_use, text: (p) => (p.last_use ? day(Date.parse(p.last_use)) : (known(p) && p.observed_days >= MIN_DAYS && 'not used') || UNKNOWN) },
    { name: 'Days of data', kind: 'num', by: 'observed_days', value: (p) => p.observed_days, text: (p) => number(Math.floor(p.observed_days)),
      level: (p) => p.observed_days < MIN_DAYS && 'warn' },
  ];
}

/** urgency returns the level of the alarm about a row's expiry, or ''. @param {App} app @param {Pool} p */
const urgency = (app, p) => levelOf(poolsOf(app.status, p).find((q) => versionKey(q) === versionKey(p) && q.expiry === p.expiry)?.ends[0]?.severity ?? '');

/** needsDecision is true if a row should have other seats, has a warning or expires soon. @param {App} app @param {Pool} p */
const needsDecision = (app, p) => p.warnings.length > 0 || (p.recommended ?? p.seats) !== p.seats || Boolean(urgency(app, p));

/** stake returns the saving or the additional cost of a row. Without either, its whole cost is at stake. @param {Pool} p */
const stake = (p) => Math.abs(p.annual_saving || p.annual_cost || 0);

/** expiry returns the last valid day of a row. @param {App} app @param {Pool} p @param {string} unknown @param {string} removed */
function expiry(app, p, unknown, removed) {
  if (p.expiry_unknown) return unknown;
  // A license's last day depends on its time zone, which only the status has.
  const zone = app.status.pools.find((q) => q.feature === p.feature && versionKey(q) === versionKey(p))?.tz;
  return p.expiry || p.seats || p.packaged_seats || p.uncounted ? lastDay(p.expiry, zone) : removed;
}

/**
 * @param {App} app @param {() => Api.RenewalResponse} shown
 * @param {ReturnType<typeof sharedPrices>} shared
 * @param {() => boolean} detailed reports whether all columns are requested
 * @returns {Column<Pool>[]}
 */
function columns(app, shown, shared, detailed) {
  const expires = (/** @type {Pool} */ p) => expiry(app, p, UNKNOWN, 'no license');
  const seats = (/** @type {Pool} */ p) => (p.seats_unknown ? UNKNOWN : number(p.seats));
  /** page names the server only if the feature is on several. @param {Pool} p */
  function page(p) {
    const rival = p.server && shown().pools.some((q) => q.feature === p.feature && q.tenant === p.tenant && q.server !== p.server);
    return featurePage(app, { ...p, feature: p.features[0] ?? p.feature, server: rival ? p.server : '' });
  }
  return [
    { name: 'Feature', by: 'feature', value: (p) => `${p.feature} ${p.version}`, text: (p) => p.feature, link: page,
      detail: (p) => joined(p.version, p.variant, p.vendor, p.server, multiTenant(app.status, [p]) && p.tenant) },
    { name: 'Seats', kind: 'num strong', by: 'seats', value: (p) => (p.uncounted ? Infinity : p.seats), text: (p) => (p.uncounted ? 'uncounted' : seats(p)),
      detail: (p) => (p.packaged_seats ? `+ ${number(p.packaged_seats)} in packages` : '') },
    { name: 'Expires', by: 'expires', value: expires, text: expires, level: (p) => urgency(app, p) },
    ...figures(() => hasData(shown())).map((c) => (DETAILS.has(c.by ?? '') ? { ...c, shown: detailed } : c)),
    { name: 'Recommended', kind: 'num strong stacked', by: 'recommended', value: (p) => p.recommended ?? -1, text: recommendation,
      detail: (p) => joined(p.recommended_reserved > 0 && `${number(p.recommended_reserved)} reserved`, p.warnings.length > 0 && !p.paid_by && 'see the warning'),
      level: (p) => p.warnings.length > 0 && !p.paid_by && 'warn',
      hint: (p) => doubtOf(p) },
    { name: 'Named seats', shown: (pools) => detailed() && pools.some((p) => p.product),
      ...(app.may('POST /v1/prices') ? { make: () => namedBox(app) } : { text: (p) => (p.product?.named ? 'yes' : '') }) },
    { name: 'Price per seat', kind: 'num', by: 'price', value: (p) => p.price ?? -1,
      ...(app.may('POST /v1/prices') ? { make: () => priceCell(app, shared) } : { text: (p) => (p.price === undefined ? '' : money(p.price)) }) },
    { name: 'Annual cost', kind: 'num', by: 'cost', value: (p) => p.annual_cost ?? -1, text: (p) => (p.annual_cost === undefined ? '' : money(p.annual_cost)) },
    { name: 'Annual saving', kind: 'num strong', by: 'saving', value: (p) => p.annual_saving ?? 0, shown: (pools) => pools.some((p) => p.recommended !== undefined),
      text: (p) => (p.annual_saving === undefined ? '' : signedMoney(p.annual_saving)), level: (p) => Number(p.annual_saving) > 0 && 'ok' },
    { name: 'Warning', under: true, optional: true, level: () => 'warn', text: (p) => (p.warnings.length && !p.paid_by ? doubtOf(p) : '') },
  ];
}

/** excludes says which pools a total omits. @param {Pool[]} omitted @param {string} otherwise the cause if the seats and the price are known */
function excludes(omitted, otherwise) {
  /** @param {Pool} p */
  function cause(p) {
    if (p.seats_unknown) return 'whose seat count is unknown';
    return p.price === undefined ? 'without a price' : otherwise;
  }
  const parts = [...grouped(omitted, cause)].map(([why, pools]) => `${plural(pools.length, 'pool')} ${why}`);
  return parts.length ? `Excludes ${parts.join(' and ')}.` : '';
}

function totals() {
  const [cost, saving, unused] = [tile('Annual cost'), tile('Annual saving'), tile('Unused pools')];
  /** @param {Api.RenewalResponse} answer */
  function set({ pools }) {
    const bought = pools.filter((p) => !p.paid_by && (p.seats || p.uncounted || p.seats_unknown));
    const noPrice = pools.every((p) => p.price === undefined && !p.versions.length) && 'No pool has a price.';

    const annual = pools.flatMap((p) => p.annual_cost ?? []);
    const noCost = excludes(bought.filter((p) => p.annual_cost === undefined), 'whose cost is unknown');
    cost.set(annual.length ? money(sum(annual, Number)) : 'Unknown', false, noPrice || noCost || 'For all licensed seats.');

    const savings = pools.flatMap((p) => p.annual_saving ?? []);
    const [less, more] = [sum(savings, (n) => Math.max(0, n)), sum(savings, (n) => Math.max(0, -n))];
    const basis = savings.length ? `With the recommended seats${more ? `, after ${money(more)} for additional seats` : ''}.` : 'No pool has a known saving.';
    const noSaving = excludes(bought.filter((p) => p.annual_saving === undefined && (savings.length || p.seats_unknown)), 'whose saving is unknown');
    saving.set(savings.length ? signedMoney(less - more) : 'Unknown', less > more && 'ok', noPrice || `${basis} ${noSaving}`.trim());

    const observed = bought.filter((p) => p.observed_days >= MIN_DAYS);
    const idle = observed.filter((p) => !p.last_use).length;
    const meaning = idle ? `Nobody used ${idle === 1 ? 'this pool' : 'these pools'} in the period.` : 'No pool went unused in the period.';
    const unobserved = bought.length > observed.length ? ` Excludes ${plural(bought.length - observed.length, 'pool')} with too little data.` : '';
    if (observed.length) unused.set(`${number(idle)} of ${number(observed.length)}`, false, meaning + unobserved);
    else unused.set('Unknown', false, 'The period has too little data.');
  }
  return { el: h('div', { class: 'tiles' }, cost.el, saving.el, unused.el), set };
}

/** @param {App} app @returns {View} */
export function renewal(app) {
  const vendor = choice('vendor', { '': 'All vendors' });
  const view = choice('show', VIEWS);
  const by = choice('cost', COST_BY, 'group');
  const users = searchField('exclude', 'e.g. ci, build');
  const [first, last] = ['exclude-from', 'exclude-to'].map((id) => h('input', { type: 'date', id, max: '9999-12-31' }));
  const fields = { ...periodFields('renewal'), Vendor: vendor, Show: view, 'Divide cost by': by, 'Exclude users': users, 'Exclude days from': first, 'Exclude days to': last };
  /** @type {Set<string>} */
  const reported = new Set(); // a vendor that only a debug log has is not in the status
  const filters = new Filters(fields, () => { remember(); list.load(); });
  /** @type {Api.RenewalResponse} */
  let shown;
  /** @type {Map<string, number>} by row; it is kept while the table has the focus, so that entering a price moves no row */
  let stakes = new Map();
  /** @type {{request: string, visit: AbortSignal, until: number, answer: Api.RenewalResponse} | undefined} */
  let computed;
  const shared = sharedPrices();
  const table = new Table('Pools', columns(app, () => shown, shared, () => Boolean(view.value)), { key: rowKey, sorted() { remember(); drawRows(); } });
  table.el.classList.add('dense');
  const [summary, divided, notes] = [totals(), costs(app), h('ul', { class: 'notes' })];
  const dates = h('span', { class: 'muted' });
  const csv = button('Download CSV', () => {
    const lines = renewalLines(table.ordered(shown.pools), (p) => hasData(shown) && !lacksData(p), (p) => expiry(app, p, '', 'removed'));
    save(`renewal-${daysOf(shown).join('-to-')}`, lines, shown.coverage);
  });
  const tools = h('span', { class: 'tools', hidden: true }, dates, csv, button('Print', () => print()));
  const list = reader(app, { call: 'GET /v1/usage/renewal', ask, draw, outside: [tools] }, summary.el, table.el, notes, divided.el);

  function remember() { app.address({ ...filters.params(), ...table.params() }); }

  // rows returns one row for each purchase, with the largest decisions first. On request, the features that they pay for follow.
  function rows() {
    const isPurchase = (/** @type {Pool} */ p) => !payersOf(p, shown.pools).length;
    const stakeOf = (/** @type {Pool} */ p) => stakes.get(rowKey(p)) ?? 0;
    const purchases = shown.pools.filter(isPurchase).toSorted((a, b) => Number(needsDecision(app, b)) - Number(needsDecision(app, a)) || stakeOf(b) - stakeOf(a));
    return view.value === 'features' ? [...purchases, ...shown.pools.filter((p) => !isPurchase(p))] : purchases;
  }

  /** @param {AbortSignal} signal */
  async function ask(signal) {
    const [from, to] = [Date.parse(`${first.value}T00:00`), Date.parse(`${last.value || first.value}T24:00`)];
    const excluded = {
      exclude_users: users.value.split(',').map((name) => name.trim()).filter(Boolean),
      exclude_periods: from < to ? [`${instant(from)}/${instant(to)}`] : [],
    };
    const whole = !excluded.exclude_users.length && !excluded.exclude_periods.length; // costs must add up, so they allow no exclusions
    showField(by, whole);
    showField(last, Boolean(first.value));
    for (const field of [first, last]) setAttr(field, 'data-none', !field.value); // an empty field is not printed
    if (from >= to) throw new Problem(400, { message: 'the excluded days end before they start; correct “Exclude days to”' });
    const params = { cost_by: whole ? by.value : '', zone: ZONE, ...excluded, report_progress: true };
    const [request, visit, start] = [JSON.stringify([app.subject, params]), app.leaving, performance.now()];
    const kept = computed?.request === request && computed.visit === visit && start < computed.until ? computed.answer : undefined;
    for (;;) {
      const answer = await app.ask('/v1/usage/renewal', { ...params, unless_settings_version: kept?.settings_version }, signal);
      if (kept?.settings_version && answer.settings_version === kept.settings_version) return kept;
      if (answer.progress === undefined) {
        computed = { request, visit, answer, until: start + Math.max(RECOMPUTE, REST * (performance.now() - start)) };
        return answer;
      }
      list.remark(`Computing the need under the current reservations: ${Math.round(100 * answer.progress)}%`);
    }
  }

  function drawRows() {
    const listed = rows();
    shared.set(table.ordered(listed).slice(0, SHOWN));
    table.set(listed, SHOWN);
    return listed;
  }

  function offerVendors() { setOptions(vendor, [...app.status.pools.map((p) => p.vendor), ...reported]); }

  /** @param {Api.RenewalResponse} answer */
  function draw(answer) {
    shown = answer;
    if (!table.el.contains(document.activeElement)) stakes = new Map(answer.pools.map((p) => [rowKey(p), stake(p)]));
    summary.set(answer);
    const listed = drawRows();
    divided.set(answer, by.value);
    for (const p of answer.pools) reported.add(p.vendor);
    offerVendors();
    const warnings = warningsOf(answer.pools.filter((p) => p.paid_by), answer.pools); // the table has those of the purchases
    notes.replaceChildren(...[...warnings, ...answer.notes].map((text) => h('li', { text })));
    setText(dates, answer.from === answer.to ? '' : daysOf(answer).join(' to ')); // the period may precede the cluster
    tools.hidden = summary.el.hidden = !answer.pools.length;
    if (!answer.pools.length) return 'No pool was licensed or used in this period.';
    return [
      listed.length > SHOWN && `${number(listed.length - SHOWN)} more pools are in the CSV file.`,
      answer.pools.every((p) => p.price === undefined && !p.versions.length)
        && `${app.may('POST /v1/prices') ? 'Enter' : 'A manager or an operator can enter'} the annual price of a seat to see the saving and the cost by month.`,
    ].filter(Boolean).join(' ');
  }

  return {
    parts: [card('Renewal', tools, filters.el, list.el)],
    load: list.load,
    show(params) { filters.restore(params); table.restore(params); },
    update: offerVendors,
  };
}
