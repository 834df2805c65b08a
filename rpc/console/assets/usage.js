// The Usage section shows totals for any period, charts of peak use, a weekly heatmap and capacity planning.
import { card } from './dom.js';
import { Filters, choice, period, searchField } from './filters.js';
import { subjectFields } from './subject.js';
import { GROUPINGS, sums } from './sums.js';
import { peaks } from './peaks.js';
import { heatmap } from './heatmap.js';
import { plan } from './plan.js';
/** @import { App, View } from './app.js' */

const SHOWN = 100;

/** @param {App} app @returns {View} */
export function usage(app) {
  const grouping = choice('rows', Object.fromEntries(Object.entries(GROUPINGS).flatMap(([key, name]) => {
    if (['feature', 'version'].includes(key)) return [[key, name]];
    return app.onlyTotals ? [] : [[`${key}-all`, name], [key, `${name} and feature`]];
  })));
  const subject = subjectFields(app, () => planner.update());
  const project = searchField('project', 'Exact name');
  const days = period(30);
  const filters = new Filters({ 'Group by': grouping, ...days.fields, ...subject.fields, ...(!app.onlyTotals && { Project: project }) }, () => { remember(); planner.reset(); load(); });
  const filter = () => ({ ...subject.filter(), project: project.value.trim(), ...days.range() });
  const added = sums(app, { filter, grouping: () => grouping.value, period: days.params, most: SHOWN, sorted: remember });
  if (!app.may('GET /v1/usage/sums')) return { parts: [card('Usage', null, added.el)], load: added.load };
  const [overTime, week, planner] = [peaks(app, filter, days.params), heatmap(app, filter), plan(app, filter, subject.products)];
  let toPlan = false;

  function remember() { app.address({ ...filters.params(), ...added.table.params() }); }

  async function load() {
    await Promise.all([added, overTime, week].map((part) => part.load()));
    if (toPlan && planner.el.isConnected) planner.el.scrollIntoView(); // the cards above it have only now reached their height
    toPlan = false;
  }
  return {
    parts: [card('Usage', added.tools, filters.el, added.el), card('Peak concurrent use', null, overTime.el), week.el, planner.el],
    load: () => Promise.all([load(), subject.recall()]),
    show(params) {
      filters.restore(params);
      added.table.restore(params);
      toPlan = params.has('plan');
      planner.reset(toPlan);
      if (toPlan) remember(); // the menu's link must not lead to the plan again
    },
    update: subject.update,
  };
}
