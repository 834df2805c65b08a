// The capacity planning card. Like "seatkeeper plan", it replays recorded demand against different seat counts.
import { h, setText, card, labelled } from './dom.js';
import { decimal, joined, money, number, percent, plural, signedMoney, stamp } from './format.js';
import { post } from './api.js';
import { counted, featureKey, grouped, multiTenant } from './pools.js';
import { poolsOf } from './pages.js';
import { Table } from './table.js';
import { choice, setOptions, showField } from './filters.js';
import { UNKNOWN_VENDOR, query, selects } from './subject.js';
import { coverageNotice } from './coverage.js';
import { meter } from './chart.js';
/** @import { App } from './app.js' */
/** @import { Product } from './subject-fields.js' */

const TITLE = 'Capacity planning';
const MAX_COUNTS = 32;

/** countsOf parses seat counts such as "6..14" or "5, 10, 20". It returns null if the text is invalid. @param {string} text */
function countsOf(text) {
  const counts = [];
  for (const part of text.split(',').filter((x) => x.trim())) {
    const [, low, high = low] = /^\s*(\d{1,7})\s*(?:(?:\.\.|-|–)\s*(\d{1,7})\s*)?$/.exec(part) ?? [];
    const length = Number(high) - Number(low) + 1;
    if (!(length > 0 && counts.length + length <= MAX_COUNTS)) return null;
    counts.push(...Array.from({ length }, (_, i) => Number(low) + i));
  }
  return counts;
}

/** @param {Api.PlanResponse} answer */
function verdict({ recommended, recommended_low: low, recommended_high: high, target_percent: target, lower_bound: lowerBound, warnings }) {
  const goal = `denials below ${target} %`;
  if (!recommended) return `no seat count keeps ${goal}`;
  const least = low || recommended;
  if (least < high) return `${number(least)} to ${number(high)} seats keep ${goal}`;
  if (lowerBound && !warnings.length) return `keeping ${goal} takes at least ${plural(recommended, 'seat')}`;
  return `${plural(recommended, 'seat keeps', 'seats keep')} ${goal}`;
}

/** @param {string} feature @param {Api.PlanResponse} answer */
function result(feature, answer) {
  const { outcomes, licensed, recommended, recommended_high: high, recommended_interactive: interactive } = answer;
  const priced = () => outcomes.some((o) => o.cost);
  /** @type {Table<Api.PlanOutcome>} */
  const table = new Table('Results by seat count', [
    { name: 'Seats', text: (o) => number(o.seats), level: (o) => o.seats === recommended && 'ok',
      detail: (o) => joined(o.seats === licensed && 'licensed', o.seats === recommended && 'recommended', high > recommended && o.seats === high && 'upper estimate') },
    { name: 'Share denied', kind: 'wide', make: () => meter((o) => o.refused_percent / 100, (o) => percent(o.refused_percent / 100)) },
    { name: 'Denied', kind: 'num', text: (o) => number(o.refused) },
    { name: 'Interactive requests denied', kind: 'num', shown: () => interactive > 0, text: (o) => percent(o.interactive_refused_percent / 100) },
    { name: 'Users denied', kind: 'num', text: (o) => number(o.people_refused) },
    { name: 'User-days with a denial', kind: 'num', text: (o) => percent(o.user_days_refused_percent / 100) },
    { name: 'Hours waited', kind: 'num', text: (o) => decimal(o.hours_waited) },
    { name: 'Unused seat hours', kind: 'num', text: (o) => number(Math.round(o.seat_hours_unused)) },
    { name: 'Cost', kind: 'num', shown: priced, text: (o) => money(o.cost) },
    { name: 'Cost change', kind: 'num', shown: priced, text: (o) => (o.cost_change ? (o.cost_change > 0 ? '+' : '') + signedMoney(o.cost_change) : '') },
  ]);
  table.el.classList.add('dense');
  table.set(outcomes);
  const basis = `Based on ${plural(answer.requests, 'request')} by ${plural(answer.people, 'user')} from ${stamp(answer.from)} to ${stamp(answer.to)}, `
    + `with ${plural(answer.retries, 'retry', 'retries')} and ${plural(answer.true_denials, 'true denial')}.`;
  const warnings = [...answer.warnings, answer.no_recommendation && `Do not base a renewal on this count. ${answer.no_recommendation}`].filter(Boolean);
  return [h('p', { class: 'verdict', text: `${feature}: ${verdict(answer)}${licensed ? `; ${number(licensed)} licensed` : ''}.` }),
    h('ul', { class: 'notes' }, warnings.map((text) => h('li', { 'data-level': 'warn', text: `Warning: ${text}` }))), table.el,
    h('ul', { class: 'notes' }, [basis, ...answer.notes].map((text) => h('li', { text })))];
}

/**
 * plannable returns the features of the page's subject that can be planned, by their names in the menu. A vendor is given only if it has a rival, because a
 * mirror may not know the vendor that a debug log names.
 * @param {App} app @param {Product[]} products @returns {Map<string, Product>}
 */
function plannable({ status, subject }, products) {
  const several = multiTenant(status, products);
  return new Map([...grouped(products, featureKey)].flatMap(([key, same]) => {
    const [{ tenant, feature }] = same;
    const pools = poolsOf(status, same[0]);
    if (pools.length && !pools.some(counted)) return [];

    const vendors = [...new Set(same.map((p) => p.vendor))].filter((vendor) => vendor && vendor !== UNKNOWN_VENDOR);
    const chosen = (/** @type {string} */ vendor) => same.some((p) => selects(subject, p) && (!vendor || p.vendor === vendor));
    return (vendors.length > 1 ? vendors : ['']).filter(chosen).map((vendor) => (
      /** @type {[string, Product]} */ ([(several ? key : feature) + (vendor && ` (${vendor})`), { tenant, vendor, feature }])));
  }));
}

/** serversOf names the third-party servers that may have a feature. A debug log names only its vendor. @param {App} app @param {Product[]} products */
function serversOf(app, products) {
  const mirrored = app.status.pools.map(({ tenant, vendor, feature, external }) => ({ tenant, vendor, feature, server: external?.server }));
  return [...mirrored, ...app.otherServers ?? []].flatMap((p) => (p.server && products.some((product) => selects(product, p)) ? [p.server] : []));
}

/** @param {App} app @param {() => Product[]} products @param {(server: string) => void} chooseServer makes a server part of the page's subject */
export function plan(app, products, chooseServer) {
  if (!app.may('POST /v1/plan')) return { el: h('div', { hidden: true }), update() {}, reset() {} };
  const feature = choice('plan-feature', { '': 'Select a feature' });
  feature.required = true;
  const server = choice('plan-server', { '': 'All servers' });
  const seats = h('input', { id: 'plan-seats', placeholder: 'e.g. 6..14', autocomplete: 'off' });
  seats.addEventListener('input', () => seats.setCustomValidity(countsOf(seats.value) ? '' : `Enter a range (6..14) or a list (5, 10, 20) of at most ${MAX_COUNTS} seat counts.`));
  const target = h('input', { id: 'plan-target', type: 'number', min: 0.01, max: 99.99, step: 0.01, value: 1, required: true });
  const price = h('input', { id: 'plan-price', type: 'number', min: 0, step: 'any', placeholder: 'optional' });
  const start = h('button', { type: 'submit', class: 'main', text: 'Simulate' });
  const form = h('form', { class: 'filters' }, labelled('Feature', feature), labelled('Server', server), labelled('Seat counts', seats),
    labelled('Denial target in %', target), labelled('Price per seat', price), start);
  const progress = h('p', { class: 'empty', role: 'status' });
  const shown = h('div', { 'aria-live': 'polite' });
  const covered = coverageNotice();
  const el = card(TITLE, null, form, covered.el, shown, progress);
  /** @type {Map<string, Product>} by their names in the menu */
  let offered = new Map();
  let running = new AbortController();
  feature.addEventListener('change', () => { chooseServer(''); reset(); });
  server.addEventListener('change', () => { chooseServer(server.value); reset(); });

  function offer() {
    offered = plannable(app, products());
    const names = [...offered.keys()];
    setOptions(feature, names, names.length === 1 ? names[0] : names.find((name) => name === feature.value) ?? '');
    const product = offered.get(feature.value);
    setOptions(server, product ? serversOf(app, products().filter((p) => selects(product, p))) : [], app.subject.server ?? '');
    showField(server, server.options.length > 2 || Boolean(server.value));
  }

  /** @param {AbortSignal} signal */
  async function replay(signal) {
    const name = feature.value;
    const subject = { ...app.subject, ...offered.get(name) };
    const request = { ...query('/v1/plan', subject), seats: countsOf(seats.value) ?? [], price: Number(price.value), target_percent: Number(target.value) };
    let answer;
    do { // each call waits up to a second; repeating the same request continues the computation
      setText(progress, `Simulating… ${answer ? `${answer.replayed} done` : ''}`);
      answer = await post('/v1/plan', request, signal);
    } while (!answer.done);
    covered.set(answer.coverage);
    setText(progress, answer.requests ? '' : `No requests for ${name} in this period.`);
    if (answer.requests) shown.append(...result(name, answer));
  }

  /** reset stops the simulation and removes its result, which belongs to another subject. @param {boolean} [focus] */
  function reset(focus) {
    running.abort();
    running = new AbortController();
    shown.replaceChildren();
    covered.set(null);
    setText(progress, 'Replays the checkout requests of the selected period against different seat counts.');
    offer();
    if (focus) start.focus();
  }
  form.addEventListener('submit', (e) => {
    e.preventDefault();
    reset();
    const signal = AbortSignal.any([running.signal, app.leaving]);
    replay(signal).catch((err) => signal.aborted || setText(progress, `Simulation failed: ${app.explain(err)}`));
  });
  return { el, reset, update: offer };
}
