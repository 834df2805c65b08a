// The Usage section shows totals for any period, charts of peak use, a weekly heatmap and capacity planning.
import { card } from './dom.js';
import { Filters, choice, searchField } from './filters.js';
import { periodFields, subjectFields } from './subject-fields.js';
import { productKey } from './pools.js';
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
  const filters = new Filters({ 'Group by': grouping, ...periodFields('usage'), ...subject.fields, ...(!app.onlyTotals && { Project: project }) }, changed);
  const added = sums(app, { grouping: () => grouping.value, most: SHOWN, sorted: remember });
  if (!app.may('GET /v1/usage/sums')) return { parts: [card('Usage', null, added.el)], load: added.load };
  const [overTime, week, planner] = [peaks(app), heatmap(app), plan(app, subject.products, remember)];
  let toPlan = false;

  function remember(server = app.subject.server) { app.address({ ...filters.params(), ...added.table.params(), server }); }

  function changed() {
    const before = productKey(app.subject);
    remember();
    if (productKey(app.subject) !== before) remember(''); // the server was chosen for another feature
    planner.reset();
    load();
  }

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
