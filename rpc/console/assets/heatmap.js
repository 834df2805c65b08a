// A heatmap of usage by weekday and hour in local time. It is a table whose cells are shaded by value.
import { h, card } from './dom.js';
import { ZONE, decimal, number, two } from './format.js';
import { choice } from './filters.js';
import { reader } from './reader.js';
/** @import { App } from './app.js' */

const WEEKDAYS = ['Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat', 'Sun'];
const MEASURES = { mean: 'Average concurrent use', peak: 'Peak concurrent use', denials: 'True denials' };

/** @param {App} app */
export function heatmap(app) {
  const measure = choice('measure', MEASURES);
  measure.setAttribute('aria-label', 'Heatmap metric');
  const body = h('tbody');
  const hours = Array.from({ length: 24 }, (_, hour) => h('th', { scope: 'col', text: two(hour) }));
  const grid = h('div', { class: 'heat', tabindex: '0', role: 'group', 'aria-label': 'Usage by weekday and hour' },
    h('table', null, h('thead', null, h('tr', null, h('td'), hours)), body));
  /** @type {Api.HeatmapCell[]} */
  let cells = [];

  function shade() {
    const field = /** @type {keyof typeof MEASURES} */ (measure.value);
    const most = Math.max(0, ...cells.map((c) => c[field]));
    /** @param {Api.HeatmapCell} c */
    function cell(c) {
      const value = c[field];
      const td = h('td', { text: value ? number(value >= 10 ? Math.round(value) : value) : '', title: `average ${decimal(c.mean)}, peak ${c.peak}, true denials ${c.denials}` });
      td.style.setProperty('--share', String(value / most || 0));
      return td;
    }
    body.replaceChildren(...WEEKDAYS.map((text, i) => h('tr', null, h('th', { scope: 'row', text }), cells.filter((c) => c.weekday === i + 1).map(cell))));
    const top = cells.find((c) => most && c[field] === most);
    return `${top ? `Highest on ${WEEKDAYS[top.weekday - 1]} at ${two(top.hour)}:00 (${number(most)}).` : 'None in this period.'} Time zone: ${ZONE}.`;
  }
  const ask = (/** @type {AbortSignal} */ signal) => app.ask('/v1/usage/heatmap', { zone: ZONE }, signal);
  const week = reader(app, { call: 'GET /v1/usage/heatmap', ask, draw(answer) { cells = answer.cells; return shade(); } }, grid);
  measure.addEventListener('change', () => week.remark(shade()));
  return { el: card('Weekly pattern', measure, week.el), load: week.load };
}
