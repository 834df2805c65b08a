// The page of one user explains why the user was denied a seat or lost one, and shows the user's seats and usage.
import { h, card, heading } from './dom.js';
import { joined, number, span, when } from './format.js';
import { multiTenant } from './pools.js';
import { featureColumn, labelOf } from './pages.js';
import { linkTo, paramsOf, rangeOf } from './subject.js';
import { periodFields } from './subject-fields.js';
import { Table, actionColumn } from './table.js';
import { Filters, choice } from './filters.js';
import { reader } from './reader.js';
import { exportButton } from './export.js';
import { endAdvice, endCause, wasLost } from './reasons.js';
import { sums } from './sums.js';
import { holders } from './leases.js';
import { waiters } from './queue.js';
import { recentDenials } from './denials.js';
import { preview } from './preview.js';
import { users } from './users.js';
import { currentWait } from './watch.js';
/** @import { App, View } from './app.js' */

const SHOWN = 10;
const SEARCHED = 5000; // how many of the newest ended leases are searched for lost ones

/** @param {App} app @param {() => boolean} all includes the leases that the user released */
function endedLeases(app, all) {
  /** @type {Table<Api.UsageRecord>} */
  const table = new Table('Ended leases', [
    /** @type {import('./table.js').Column<Api.UsageRecord>} */ (featureColumn(app)),
    { name: 'Ended', text: (r) => when(r.end) },
    { name: 'Held for', text: (r) => span(Number(r.duration_ms)) },
    { name: 'Host', kind: 'name', text: (r) => r.host },
    { name: 'Reason', kind: 'text line', text: (r) => endCause(r.reason), level: (r) => wasLost(r.reason) && 'warn' },
    { name: 'What to do', kind: 'text line', optional: true, text: (r) => endAdvice(r.reason) },
  ]);
  /** @param {AbortSignal} signal */
  async function ask(signal) {
    const asked = { ...rangeOf(app.subject), page_size: all() ? SHOWN + 1 : 0 };
    const found = [];
    let [page, searched] = [/** @type {Api.UsageResponse | undefined} */ (undefined), 0];
    do {
      page = await app.ask('/v1/usage', { ...asked, page_token: page?.next_page_token }, signal);
      found.push(...page.records.toReversed().filter((r) => all() || wasLost(r.reason)));
      searched += page.records.length;
    } while (page.next_page_token && found.length <= SHOWN && searched < SEARCHED);
    return { found, searched, more: Boolean(page.next_page_token), coverage: page.coverage };
  }
  /** @param {Awaited<ReturnType<typeof ask>>} answer */
  function draw({ found, searched, more }) {
    table.set(found, SHOWN);
    if (found.length > SHOWN) return `Showing the newest ${SHOWN}. The CSV file has all ended leases.`;
    if (more) return `Only the newest ${number(searched)} ended leases were searched. Select a shorter period, or download the CSV file.`;
    if (found.length) return '';
    return searched ? 'No seat was lost in this period. The user released every lease that ended.' : 'No lease of this user ended in this period.';
  }
  const csv = exportButton(app, {
    name: 'usage',
    fields: ['start', 'end', 'tenant', 'vendor', 'feature', 'version', 'count', 'user', 'host', 'project', 'reason', 'paid_by', 'drawn'],
    path: '/v1/usage',
    params: () => ({ oldest_first: true }),
    items: (page) => page.records,
  });
  return { csv, ...reader(app, { call: 'GET /v1/usage', ask, draw }, table.el) };
}

/** @param {App} app @returns {View} */
export function user(app) {
  const { tenant = '', user: name } = app.subject;
  if (!name) return users(app);
  const subject = { tenant, user: name };
  const which = choice('ended', { '': 'Only lost seats', all: 'All' });
  const filters = new Filters({ ...periodFields('user'), 'Ended leases': which }, () => {
    app.address({ ...paramsOf(app, 'user', subject), ...filters.params() });
    load();
  });

  const check = preview(app, subject);
  const denied = recentDenials(app, actionColumn('Check now', {
    shown: () => check.allowed,
    offered: (d) => !/^(borrow|booking)_/.test(d.reason), // a check knows nothing about borrowing or a job's booking
    label: (d) => `Check now whether ${labelOf(app.status, d)} is available on ${d.host || 'an unknown host'}`,
    run: check.repeat,
    kind: 'quiet check',
  }));
  const ended = endedLeases(app, () => Boolean(which.value));
  const held = holders(app, () => true);
  const waiting = waiters(app);
  const used = sums(app, { grouping: () => 'feature', most: 100, brief: true });
  const wait = currentWait(app);
  const toDenials = h('a', { text: 'All denials' });

  function load() {
    toDenials.href = linkTo(app, 'denials', subject);
    for (const part of [held, waiting, denied, ended, used]) part.load();
  }

  return {
    title: name,
    parts: [
      heading(name, joined('User', multiTenant(app.status, [subject]) && `tenant ${tenant}`), filters.el),
      wait.el,
      card('Why was I denied?', [denied.count, toDenials], denied.el),
      check.el,
      card('Why did I lose my seat?', app.may('GET /v1/usage') && ended.csv, ended.el),
      card('Current leases', held.tools, held.el),
      card('Queue', null, waiting.el),
      card('Usage', used.tools, used.el),
    ],
    load,
    update() { check.update(); wait.update(); },
    show: (params) => filters.restore(params),
  };
}
