// The Renewal section compares each licensed pool with its use, and shows what the pools cost.
import { h, setText, setAttr, button, card, report, tile } from './dom.js';
import { UNKNOWN, ZONE, day, decimal, joined, lastDay, money, number, plural, signedMoney } from './format.js';
import { get, pause, post, retried } from './api.js';
import { grouped, multiTenant, productKey, sum, versionKey } from './pools.js';
import { featurePage } from './pages.js';
import { Table } from './table.js';
import { Filters, choice, daysOf, period, setOptions } from './filters.js';
import { reader } from './reader.js';
import { save, toLines } from './export.js';
import { COST_BY, costs } from './costs.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */
/** @typedef {Api.RenewalPool} Pool */

const SHOWN = 500;
const RELOADS = 5;
const FIELDS = /** @type {(keyof Pool)[]} */ (['tenant', 'vendor', 'feature', 'version', 'seats', 'uncounted', 'expiry', 'paid_by', 'peak', 'p95', 'hours_at_capacity',
  'users', 'denials', 'last_use', 'recommended', 'checkouts', 'seat_hours', 'price', 'annual_cost', 'annual_saving', 'lower_bound']);

/** hasData reports whether the period of a report has any data. @param {Api.RenewalResponse} answer */
export const hasData = ({ pools }) => pools.some((p) => p.recommended !== undefined || p.peak > 0);

/** lacksData reports whether the history has too little about a pool for a zero to mean that it was not used. @param {Pool} p */
const lacksData = (p) => p.recommended === undefined && !p.paid_by && !p.peak && !p.denials;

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
    { name: 'Last use', by: 'last_use', value: (p) => p.last_use, text: (p) => (p.last_use ? day(Date.parse(p.last_use)) : (known(p) && 'not used') || UNKNOWN) },
    { name: 'Recommended', kind: 'num strong', by: 'recommended', value: (p) => p.recommended ?? -1,
      text: (p) => (p.paid_by ? `see ${p.paid_by}` : (p.recommended !== undefined && atLeast(p, p.recommended)) || UNKNOWN) },
  ];
}

/** @type {Column<Pool>[]} */
export const AMOUNTS = [
  { name: 'Annual cost', kind: 'num', optional: true, by: 'cost', value: (p) => p.annual_cost ?? -1, text: (p) => (p.annual_cost === undefined ? '' : money(p.annual_cost)) },
  { name: 'Annual saving', kind: 'num strong', optional: true, by: 'saving', value: (p) => p.annual_saving ?? 0,
    text: (p) => (p.annual_saving === undefined ? '' : signedMoney(p.annual_saving)), level: (p) => Number(p.annual_saving) > 0 && 'ok' },
];

/**
 * setPrice stores the price of a pool, or removes it. If a feature has only one licensed version, the price is stored
 * for all versions, so that it still applies after an upgrade.
 * @param {Pool} pool @param {Pool[]} pools @param {number | undefined} price
 */
async function setPrice(pool, pools, price) {
  const { tenant, vendor, feature } = pool;
  const own = (await get('/v1/prices', { tenant })).prices.some((p) => versionKey(p) === versionKey(pool));
  const several = Number(grouped(pools, productKey).get(productKey(pool))?.length) > 1;
  const version = own || (several && price !== undefined) ? pool.version : '';
  await post('/v1/prices', { tenant, prices: [{ tenant: '', vendor, feature, version, price }] });
  const name = `${feature} ${version}`.trim();
  return price === undefined ? `Removed the price of ${name}` : `Set the price of ${name} to ${money(price)}`;
}

/** priceField creates a cell in which an operator edits a price. @param {App} app @param {() => Pool[]} pools */
function priceField(app, pools) {
  const el = h('input', { class: 'price', type: 'number', min: 0, step: '0.01', inputmode: 'decimal' });
  /** @type {Pool} */
  let pool;
  let edited = false; // a reload must not overwrite what the user is typing
  el.addEventListener('input', () => { edited = true; });
  el.addEventListener('change', async () => {
    if (!el.validity.valid) {
      report('The price was not saved. Enter a number that is not negative, with at most two decimal places.');
      return;
    }
    const entered = el.value;
    const price = entered ? Number(entered) : undefined;
    try {
      report(await retried(() => setPrice(pool, pools(), price)));
      // The serving node computes the report from its own state, which can lag behind the leader for a moment.
      for (let i = 0; i < RELOADS && pool.price !== price && el.value === entered; i++) {
        await pause(i * 200);
        if (el.isConnected) await app.refresh();
      }
    } catch (err) {
      report(`Saving the price failed: ${app.explain(err)}`);
    }
    edited = el.value !== entered;
    update(pool);
  });
  /** @param {Pool} p */
  function update(p) {
    pool = p;
    setAttr(el, 'aria-label', `Annual price per seat of ${joined(p.feature, p.version, p.vendor, multiTenant(app.status) && p.tenant)}`);
    if (!edited) el.value = String(p.price ?? '');
  }
  return { el, update };
}

/** @param {App} app @param {() => Api.RenewalResponse} shown @param {() => Record<string, string>} dates @returns {Column<Pool>[]} */
function columns(app, shown, dates) {
  // A license's last day depends on its time zone, which only the status has.
  const zoneOf = (/** @type {Pool} */ p) => app.status.pools.find((q) => q.feature === p.feature && versionKey(q) === versionKey(p))?.tz;
  const expires = (/** @type {Pool} */ p) => {
    if (p.expiry_unknown) return UNKNOWN;
    return p.expiry || p.seats || p.uncounted ? lastDay(p.expiry, zoneOf(p)) : 'no license';
  };
  const seats = (/** @type {Pool} */ p) => (p.seats_unknown ? UNKNOWN : number(p.seats));
  return [
    { name: 'Feature', by: 'feature', value: (p) => `${p.feature} ${p.version}`, text: (p) => p.feature, link: (p) => featurePage(app.status, p, dates()),
      detail: (p) => joined(p.version, p.vendor, multiTenant(app.status, [p]) && p.tenant) },
    { name: 'Seats', kind: 'num strong', by: 'seats', value: (p) => (p.uncounted ? Infinity : p.seats), text: (p) => (p.uncounted ? 'uncounted' : seats(p)) },
    { name: 'Expires', by: 'expires', value: expires, text: expires },
    ...figures(() => hasData(shown())),
    { name: 'Price per seat', kind: 'num', by: 'price', value: (p) => p.price ?? -1,
      ...(app.may('POST /v1/prices') ? { make: () => priceField(app, () => shown().pools) } : { text: (p) => (p.price === undefined ? '' : money(p.price)) }) },
    ...AMOUNTS.map((c) => ({ ...c, optional: false })), // a column that appears would interrupt the entry of prices
  ];
}

function totals() {
  const [cost, saving, unused] = [tile('Annual cost'), tile('Annual saving'), tile('Unused pools')];
  /** @param {Api.RenewalResponse} answer */
  function set(answer) {
    const licensed = answer.pools.filter((p) => !p.paid_by && (p.seats || p.uncounted));
    const priced = answer.pools.filter((p) => p.annual_cost !== undefined);
    const savings = answer.pools.flatMap((p) => p.annual_saving ?? []);
    const [less, more] = [sum(savings, (n) => Math.max(0, n)), sum(savings, (n) => Math.max(0, -n))];
    const unpriced = licensed.filter((p) => p.annual_cost === undefined).length;
    if (priced.length) cost.set(money(sum(priced, (p) => p.annual_cost ?? 0)), false, unpriced ? `Excludes ${plural(unpriced, 'pool')} without a price.` : 'For all licensed seats.');
    else cost.set('Unknown', false, 'No pool has a price.');
    if (savings.length) saving.set(signedMoney(less - more), less > more && 'ok', `With the recommended seats${more ? `, after ${money(more)} for additional seats` : ''}.`);
    else saving.set('Unknown', false, priced.length ? 'The period has too little data.' : 'No pool has a price.');
    const observed = licensed.filter((p) => !lacksData(p));
    if (hasData(answer)) unused.set(`${number(observed.filter((p) => !p.last_use).length)} of ${number(observed.length)}`, false, 'Nobody used these pools in the period.');
    else unused.set('Unknown', false, 'The period has too little data.');
  }
  return { el: h('div', { class: 'tiles' }, cost.el, saving.el, unused.el), set };
}

/** @param {App} app @returns {View} */
export function renewal(app) {
  const days = period(365);
  const vendor = choice('vendor', { '': 'All vendors' });
  const by = choice('cost', COST_BY, 'group');
  const filters = new Filters({ ...days.fields, Vendor: vendor, 'Divide cost by': by }, () => { remember(); list.load(); });
  /** @type {Api.RenewalResponse} */
  let shown;
  const table = new Table('Pools', columns(app, () => shown, days.params), { key: versionKey, sorted() { remember(); table.set(shown.pools, SHOWN); } });
  table.el.classList.add('dense');
  const [summary, divided, notes] = [totals(), costs(app), h('ul', { class: 'notes' })];
  const dates = h('span', { class: 'muted' });
  const csv = button('Download CSV', () => {
    const blank = { peak: undefined, p95: undefined, hours_at_capacity: undefined, users: undefined, denials: undefined, checkouts: undefined, seat_hours: undefined };
    const unknown = (/** @type {Pool} */ p) => (hasData(shown) && !lacksData(p) ? {} : blank);
    save(`renewal-${daysOf(shown).join('-to-')}`, [FIELDS, ...toLines(table.ordered(shown.pools).map((p) => ({ ...p, ...unknown(p), seats: p.seats_unknown ? undefined : p.seats })), FIELDS)], shown.coverage);
  });
  const tools = h('span', { class: 'tools', hidden: true }, dates, csv, button('Print', () => print()));
  const list = reader(app, { call: 'GET /v1/usage/renewal', what: 'the renewal report', ask, draw }, summary.el, table.el, notes, divided.el);

  function remember() { app.address({ ...filters.params(), ...table.params() }); }

  /** @param {AbortSignal} signal */
  function ask(signal) {
    return get('/v1/usage/renewal', { tenant: app.tenant, vendor: vendor.value, cost_by: by.value, zone: ZONE, ...days.range() }, signal);
  }

  /** @param {Api.RenewalResponse} answer */
  function draw(answer) {
    shown = answer;
    summary.set(answer);
    table.set(answer.pools, SHOWN);
    divided.set(answer, by.value);
    notes.replaceChildren(...answer.notes.map((text) => h('li', { text })));
    setText(dates, answer.from === answer.to ? '' : daysOf(answer).join(' to ')); // the period may precede the cluster
    tools.hidden = summary.el.hidden = !answer.pools.length;
    if (!answer.pools.length) return 'No pool was licensed or used in this period.';
    return [
      answer.pools.length > SHOWN && `${number(answer.pools.length - SHOWN)} more pools are in the CSV file.`,
      answer.pools.every((p) => p.price === undefined)
        && `${app.may('POST /v1/prices') ? 'Enter' : 'An operator can enter'} the annual price of a seat to see the saving and the cost by month.`,
    ].filter(Boolean).join(' ');
  }

  return {
    parts: [card('Renewal', tools, app.may('GET /v1/usage/renewal') && filters.el, list.el)],
    load: list.load,
    show(params) { filters.restore(params); table.restore(params); },
    update() { setOptions(vendor, app.status.pools.map((p) => p.vendor)); },
  };
}
