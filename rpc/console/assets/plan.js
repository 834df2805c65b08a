// The capacity planning card. Like "seatkeeper plan", it replays recorded demand against different seat counts.
import { h, setText, card, labelled } from './dom.js';
import { GAP, decimal, joined, number, plural, signed, when } from './format.js';
import { post } from './api.js';
import { counted, featureKey, multiTenant } from './pools.js';
import { Table } from './table.js';
import { choice, setOptions } from './filters.js';
import { meter } from './chart.js';
/** @import { App } from './app.js' */
/** @import { Filter } from './usage.js' */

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

/** @param {string} feature @param {Api.PlanResponse} answer */
function result(feature, { outcomes, licensed, recommended, recorded, requests, people, from, to, notes }) {
  const worst = Math.max(...outcomes.map((o) => o.refused));
  const priced = () => outcomes.some((o) => o.cost);
  /** @type {Table<Api.PlanOutcome>} */
  const table = new Table('Results by seat count', [
    { name: 'Seats', text: (o) => number(o.seats), level: (o) => o.seats === recommended && 'ok',
      detail: (o) => joined(o.seats === licensed && 'licensed', o.seats === recommended && 'recommended') },
    { name: 'Relative denials', kind: 'wide', make: () => meter((o) => o.refused / worst) },
    { name: 'Denied', kind: 'num', text: (o) => number(o.refused), detail: (o) => `(${decimal(o.refused_percent)} %)` },
    { name: 'Users denied', kind: 'num', text: (o) => number(o.people_refused) },
    { name: 'Hours waited', kind: 'num', text: (o) => decimal(o.hours_waited) },
    { name: 'Unused seat hours', kind: 'num', text: (o) => number(Math.round(o.seat_hours_unused)) },
    { name: 'Cost', kind: 'num', shown: priced, text: (o) => number(o.cost) },
    { name: 'Cost change', kind: 'num', shown: priced, text: (o) => signed(o.cost_change) },
  ]);
  table.set(outcomes);
  const verdict = recommended ? `${plural(recommended, 'seat keeps', 'seats keep')} denials below 1 %` : 'no seat count keeps denials below 1 %';
  const basis = `Based on ${plural(requests, 'request')} by ${plural(people, 'user')} from ${when(from)} to ${when(to)}. Actual denials: ${number(recorded?.refused ?? 0)}.`;
  return [h('p', { class: 'verdict', text: `${feature}: ${verdict}; ${number(licensed)} licensed.` }), table.el, h('p', { class: 'empty', text: [basis, ...notes].join(' ') })];
}

/** @param {App} app @param {() => Filter} filter */
export function plan(app, filter) {
  if (!app.may('POST /v1/plan')) return { el: card(TITLE, null, h('p', { class: 'empty', text: app.deniedMessage('capacity plans') })), update() {} };
  const feature = choice('plan-feature', { '': 'Select a feature' });
  feature.required = true;
  const seats = h('input', { id: 'plan-seats', placeholder: 'e.g. 6..14', autocomplete: 'off' });
  seats.addEventListener('input', () => seats.setCustomValidity(countsOf(seats.value) ? '' : `Enter a range (6..14) or a list (5, 10, 20) of at most ${MAX_COUNTS} seat counts.`));
  const price = h('input', { id: 'plan-price', type: 'number', min: 0, step: 'any', placeholder: 'optional' });
  const start = h('button', { type: 'submit', class: 'main', text: 'Simulate' });
  const form = h('form', { class: 'filters' }, labelled('Feature', feature), labelled('Seat counts', seats), labelled('Price per seat', price), start);
  const progress = h('p', { class: 'empty', role: 'status', text: 'Replays the checkout requests of the selected period against different seat counts.' });
  const shown = h('div', { 'aria-live': 'polite' });
  const nameOf = (/** @type {Api.PoolStatus} */ p) => (multiTenant(app.status) ? featureKey(p) : p.feature);

  async function replay() {
    const name = feature.value;
    const pool = app.status.pools.find((p) => nameOf(p) === name);
    const { from, to } = filter();
    const request = { tenant: pool?.tenant, feature: pool?.feature ?? name, from, to, seats: countsOf(seats.value) ?? [], price: Number(price.value) };
    let answer;
    do { // each call waits up to a second; repeating the same request continues the computation
      setText(progress, `Simulating… ${answer ? `${answer.replayed} done` : ''}`);
      answer = await post('/v1/plan', request);
    } while (!answer.done);
    setText(progress, [!answer.requests && `No requests for ${name} in this period.`, answer.truncated && GAP].filter(Boolean).join(' '));
    if (answer.requests) shown.append(...result(name, answer));
  }
  form.addEventListener('submit', async (e) => {
    e.preventDefault();
    start.disabled = true;
    shown.replaceChildren();
    await replay().catch((err) => setText(progress, `Simulation failed: ${app.explain(err)}`));
    start.disabled = false;
  });
  return { el: card(TITLE, null, form, shown, progress), update: () => setOptions(feature, app.status.pools.filter(counted).map(nameOf)) };
}
