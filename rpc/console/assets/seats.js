// The table of pools and their current use, for the overview and for the page of a feature.
import { h, setAttr, legend } from './dom.js';
import { UNKNOWN, lastDay, number, span, unlessZero } from './format.js';
import { counted, ending, free, tenantColumn, unpaid, versionKey } from './pools.js';
import { featureColumn, featurePage, labelOf, poolsOf } from './pages.js';
import { Table } from './table.js';
import { spark } from './chart.js';
/** @import { App } from './app.js' */
/** @import { Column } from './table.js' */

// bar creates a stacked bar that shows the used, overdue, reserved and otherwise unavailable seats of a pool.
function bar() {
  const parts = ['used', 'late', 'kept', 'unpaid'].map((kind) => h('i', { class: kind }));
  const el = h('span', { class: 'bar', role: 'img' }, parts);
  /** @param {Api.PoolStatus} p */
  function update(p) {
    const late = Math.min(p.in_use, p.expiring);
    [p.in_use - late, late, p.reserved, unpaid(p)].forEach((n, i) => { parts[i].style.width = `${(n / Math.max(p.total, p.in_use + p.reserved, 1)) * 100}%`; });
    el.hidden = !counted(p);
    setAttr(el, 'aria-label', `${p.in_use} of ${p.total} in use, ${late} overdue, ${p.reserved} reserved, ${free(p)} free`);
  }
  return { el, update };
}

/** @param {Api.PoolStatus} p */
export const fullness = (p) => (counted(p) ? p.in_use / p.total : 0);

/** payment says which license tokens or suite seats pay for a pool. @param {Api.PoolStatus} p */
function payment({ draw }) {
  if (!draw) return '';
  return draw.suite ? `suite ${draw.feature}` : `${number(draw.cost)} ${draw.feature} per ${draw.per > 1 ? `${number(draw.per)} seats` : 'seat'}`;
}

/** lastValidDay describes the expiry of a pool that has no seats about to expire. @param {Api.PoolStatus} p */
function lastValidDay(p) {
  if (p.external?.expiry_unknown) return UNKNOWN;
  return p.total || p.expiry ? lastDay(p.expiry, p.tz) : 'no valid license';
}

/** staleness marks a pool whose numbers come from an outdated report. @param {Api.PoolStatus} p */
function staleness({ external }) {
  if (!external?.stale) return '';
  return Number(external.report_age_ms) ? `stale, last report ${span(Number(external.report_age_ms))} ago` : 'stale';
}

/** reservedFor says why the reserved seats of a pool are withheld. @param {Api.PoolStatus} p */
function reservedFor({ reserved_for: owned, booked, external, draw }) {
  return [
    ...owned.map((r) => `${r.seats} for ${r.who ? `${r.who_type} ${r.who}` : 'others'}${r.unprotected ? ` (not protected: others can use up ${draw?.feature})` : ''}`),
    booked && `${booked} booked for jobs`,
    ...(external?.reservations ?? []).filter((r) => !r.who).map((r) => `${r.seats} for unknown owners`),
    external?.headroom && `headroom of ${external.headroom}`,
    external?.stale && 'all unused seats until the next report',
  ].filter(Boolean).join(', ');
}

/** @param {App} app @param {boolean} charted @returns {Column<Api.PoolStatus>[]} */
function columns(app, charted) {
  /** @param {Api.PoolStatus} p */
  function end(p) {
    const [own] = p.ends;
    const payer = p.draw && poolsOf(app.status, { ...p, feature: p.draw.feature }).find((x) => x.vendor === p.vendor && x.ends[0]?.severity);
    const shown = own ? ending(app.status, p, own) : { level: '', date: lastValidDay(p), text: p.expiry && 'renewed' };
    if (!payer || shown.level) return shown;
    const { level, text } = ending(app.status, payer, payer.ends[0]);
    return { level, date: shown.date, text: `${payer.feature}: ${text}` };
  }
  const today = () => {
    const line = spark();
    /** @param {Api.PoolStatus} p */
    function update(p) {
      setAttr(line.el, 'hidden', app.past.isShared(p) && '');
      line.update(app.past.day(p));
    }
    return { el: line.el, update };
  };
  return [
    { ...featureColumn(app), by: 'feature', value: (p) => labelOf(app.status, p) },
    { ...tenantColumn(app), ...(!charted && { shown: () => false }) },
    { name: 'Server', under: true, optional: true, text: (p) => (p.external ? p.external.server || `via ${p.external.mirror}` : ''), detail: staleness, level: (p) => (p.external?.stale ? 'warn' : '') },
    { name: 'Paid with', under: true, optional: true, text: payment, link: (p) => (p.draw ? featurePage(app, { ...p, feature: p.draw.feature }) : '') },
    { name: 'Utilization', kind: 'wide', by: 'use', value: fullness, make: bar },
    { name: 'In use', kind: 'num stacked', by: 'seats', value: (p) => p.in_use, text: (p) => number(p.in_use) + (p.uncounted ? ', uncounted' : ` of ${number(p.total)}`),
      detail: (p) => (p.terms?.named_users ? 'named users' : '') },
    { name: 'Free', kind: 'num strong stacked', by: 'free', value: (p) => (p.uncounted ? Infinity : free(p)), text: (p) => (counted(p) ? number(free(p)) : ''),
      level: (p) => counted(p) && !free(p) && 'warn', detail: (p) => (unpaid(p) ? `limited by ${p.draw?.feature}` : '') },
    { name: 'Overdue', under: true, optional: true, by: 'late', value: (p) => p.expiring, text: (p) => unlessZero(p.expiring) },
    { name: 'Queued', under: true, by: 'queued', value: (p) => p.queued, text: (p) => unlessZero(p.queued) },
    { name: 'Reserved', under: true, by: 'kept', value: (p) => p.reserved, text: (p) => unlessZero(p.reserved),
      detail: (p) => (p.booked && !charted ? `(${number(p.booked)} booked)` : ''), hint: reservedFor },
    { name: 'Today', kind: 'day', make: today, shown: () => charted && app.may('GET /v1/usage/concurrency') },
    { name: 'Expires', kind: 'ends', by: 'ends', value: (p) => end(p).date, text: (p) => end(p).date, level: (p) => end(p).level,
      detail: (p) => end(p).text.replace(/^license /, '') },
  ];
}

/**
 * @param {App} app
 * @param {() => void} [sorted] is called when the sort order changes; only the overview's table is sorted and has charts
 */
export function poolTable(app, sorted) {
  // The row key includes the index, because two pools of one version can differ only in terms that the status omits.
  const key = (/** @type {Api.PoolStatus} */ p) => `${versionKey(p)}/${app.status.pools.indexOf(p)}`;
  return {
    table: new Table('Seats by feature', columns(app, Boolean(sorted)), { key, sorted }),
    legend: legend({ used: 'in use', late: 'heartbeat overdue', kept: 'reserved', unpaid: 'no license tokens or suite seats left', free: 'free' }),
  };
}
