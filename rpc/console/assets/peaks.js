// Charts of peak concurrent use in a period, with the licensed seats and the true denials.
import { h, legend, Rows } from './dom.js';
import { DAY, QUARTER_HOUR, ZONE, day, hour, joined } from './format.js';
import { now } from './clock.js';
import { grouped, multiTenant, productKey, sum } from './pools.js';
import { featurePage, rivalVendor } from './pages.js';
import { rangeOf } from './subject.js';
import { blanks, created } from './coverage.js';
import { reader } from './reader.js';
import { plot, toPoint } from './chart.js';
/** @import { App } from './app.js' */
/** @typedef {Parameters<ReturnType<typeof plot>['update']>[0] & {first: Api.ConcurrencyPoint}} Curve */

const PLOTS = 8;

/**
 * resolution chooses the shortest step that gives about the given number of points or fewer. The server reads all of
 * these steps from its summaries, so long periods are fast.
 * @param {number} width milliseconds @param {number} points
 */
function resolution(width, points) {
  const least = width / points;
  const step = [QUARTER_HOUR, DAY / 24, DAY / 6].find((ms) => ms >= least);
  if (step) return { step_ms: String(step) };
  if (least <= DAY) return { unit: 'day', zone: ZONE };
  return { unit: least <= 7 * DAY ? 'week' : 'month', zone: ZONE };
}

/** @param {App} app */
export function peaks(app) {
  const plots = h('div', { class: 'plots' });
  const noteOf = (/** @type {Curve} */ { first }) => joined(rivalVendor(app.status, first), multiTenant(app.status) && first.tenant);
  const linkOf = (/** @type {Curve} */ { first }) => featurePage(app, first);
  /** @type {Rows<Curve>} */
  const curves = new Rows(plots, (c) => `${productKey(c.first)} ${noteOf(c)} ${linkOf(c)}`, (c) => plot(c.first.feature, noteOf(c), linkOf(c), { live: false }));
  const key = legend({ curve: 'peak seats in use', total: 'seats licensed', denied: 'true denials', blank: 'no data' });
  function range() {
    const { from, to } = rangeOf(app.subject);
    return { from: Date.parse(from), until: Date.parse(to) || now() };
  }
  /** @param {AbortSignal} signal */
  function ask(signal) {
    const { from, until } = range();
    return app.ask('/v1/usage/concurrency', resolution(until - from, app.subject.feature ? 400 : 200), signal);
  }
  /** @param {Api.ConcurrencyResponse} answer */
  function draw(answer) {
    const features = [...grouped(answer.points, productKey).values()].toSorted((a, b) => sum(b, (p) => p.mean) - sum(a, (p) => p.mean));
    const { from, until } = range();
    const start = created(answer.coverage);
    curves.set(features.slice(0, PLOTS).map((points) => ({ first: points[0], from: start || from, until, points: points.map(toPoint), blanks: blanks(answer.coverage) })));
    key.hidden = !features.length;
    if (!features.length) return 'No usage was recorded in this period.';
    return [
      start && `The cluster has no history before ${day(start)} ${hour(start)}.`,
      features.length > PLOTS && `Showing the ${PLOTS} most used features. Select a feature to see another.`,
    ].filter(Boolean).join(' ');
  }
  return reader(app, { call: 'GET /v1/usage/concurrency', ask, draw }, plots, key);
}
