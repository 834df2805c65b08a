// The renewal report's table of costs. It has one column for each month, and one row for each group, project or user.
import { h, setText, button } from './dom.js';
import { exactMoney, monthName, number } from './format.js';
import { grouped, multiTenant, sum } from './pools.js';
import { userPage } from './pages.js';
import { Table } from './table.js';
import { daysOf } from './subject.js';
import { save } from './export.js';
/** @import { App } from './app.js' */
/** @typedef {{name: string, tenant?: string, link?: string, parts: Api.RenewalCost[]}} Row */

const SHOWN = 100;
/** @type {Record<string, string>} */
export const COST_BY = { group: 'Group', project: 'Project', host_group: 'Host group', user: 'User' };

/** @param {Api.RenewalCost[]} parts */
const total = (parts) => sum(parts, (c) => c.cost);

/** @param {App} app @param {Api.RenewalCost[]} all @param {string} by @returns {Row[]} */
function rowsOf(app, all, by) {
  const rows = [...grouped(all, (c) => `${c.tenant}/${c.unused}/${c.key}`).values()].toSorted((a, b) => total(b) - total(a)).map((parts) => {
    const [{ tenant, key, unused }] = parts;
    const name = unused ? 'Unused features' : key || `No ${COST_BY[by].toLowerCase()}`;
    return { name, tenant: multiTenant(app.status, all) ? tenant : '', link: by === 'user' ? userPage(app, { tenant, user: key }) : '', parts };
  });
  const rest = rows.splice(SHOWN);
  return [...rows, ...(rest.length ? [{ name: `${number(rest.length)} more in the CSV file`, parts: rest.flatMap((r) => r.parts) }] : []), { name: 'Total', parts: all }];
}

/** @param {string} by @param {string[]} months @returns {import('./table.js').Column<Row>[]} */
const columns = (by, months) => [
  { name: COST_BY[by], text: (r) => r.name, detail: (r) => r.tenant ?? '', link: (r) => r.link ?? '' },
  ...months.map((month) => ({ name: monthName(month), kind: 'num', text(/** @type {Row} */ r) {
    const parts = r.parts.filter((c) => c.month === month);
    return parts.length ? exactMoney(total(parts)) : '';
  } })),
  { name: 'Total', kind: 'num strong', text: (r) => exactMoney(total(r.parts)) },
];

/** @param {App} app */
export function costs(app) {
  const title = h('h3');
  const holder = h('div', { class: 'totaled' });
  /** @type {() => void} */
  let download;
  const el = h('div', { id: 'costs', hidden: true }, h('div', { class: 'head' }, title, button('Download costs as CSV', () => download())), holder);

  /** @type {Table<Row>} */
  let table;
  let layout = ''; // the table is kept while its columns stay the same, so that a reload keeps its focus and scroll position

  /** @param {Api.RenewalResponse} answer @param {string} by */
  function set(answer, by) {
    el.hidden = !answer.costs.length;
    setText(title, `Cost by month and ${COST_BY[by].toLowerCase()}`);
    const months = [...new Set(answer.costs.map((c) => c.month))];
    if (layout !== [by, ...months].join()) {
      layout = [by, ...months].join();
      table = new Table(title.textContent, columns(by, months));
      table.el.classList.add('dense');
      holder.replaceChildren(table.el);
    }
    table.set(rowsOf(app, answer.costs, by));
    download = () => save(`cost-by-${by}-${daysOf(answer).join('-to-')}`,
      [['MONTH', 'TENANT', by.toUpperCase(), 'UNUSED', 'COST'], ...answer.costs.map((c) => [c.month, c.tenant, c.key, c.unused ? 'yes' : 'no', c.cost])], answer.coverage);
  }
  return { el, set };
}
