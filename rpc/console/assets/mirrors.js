// The Mirrors section lists the mirrors of third-party license servers, and the periods that imported debug logs cover.
import { card } from './dom.js';
import { DAY, byName, decimal, instant, number, span, stamp } from './format.js';
import { get } from './api.js';
import { grouped, tenantColumn } from './pools.js';
import { Table } from './table.js';
import { reader } from './reader.js';
/** @import { App, View } from './app.js' */
/** @typedef {{tenant: string, vendor: string, server: string, mirror: string, from: number, to: number, missing: boolean}} Period */

const SHOWN = 200;

/**
 * otherServers lists the site's mirrors and imported debug logs, as far as the user may know them. A mirror's pools have its servers.
 * @param {App} app @returns {Promise<{tenant: string, vendor?: string, server?: string}[]>}
 */
export async function otherServers(app) {
  const asked = { tenant: app.tenant };
  const [mirrored, logged] = await Promise.all([
    app.may('GET /v1/mirrors') ? get('/v1/mirrors', asked).catch(() => null) : null,
    app.may('GET /v1/debug-logs') ? get('/v1/debug-logs', asked).catch(() => null) : null,
  ]);
  return [...mirrored?.mirrors ?? [], ...(logged?.imports ?? []).map(daemonOf)];
}

/** @param {Api.DebugLogImport} log */
const daemonOf = ({ tenant, source }) => ({ tenant, vendor: source?.vendor ?? '', server: source?.server || source?.host || '', mirror: source?.mirror ?? '' });

/** @param {Api.MirrorStatus} m */
function reportState(m) {
  if (m.no_report) return 'none yet';
  return m.stale ? 'stale' : 'current';
}

/** @param {App} app */
function mirrorList(app) {
  /** @type {Table<Api.MirrorStatus>} */
  const table = new Table('Mirrors', [
    { name: 'Mirror', text: (m) => m.name },
    tenantColumn(app),
    { name: 'Servers', kind: 'text', text: (m) => m.servers.join('; ') },
    { name: 'Pools', kind: 'num', text: (m) => number(m.pools) },
    { name: 'Process', text: (m) => (m.running ? 'running' : 'stopped'), level: (m) => !m.running && 'warn' },
    { name: 'Report', text: reportState, level: (m) => (m.no_report || m.stale ? 'warn' : 'ok') },
    { name: 'Report age', kind: 'num', text: (m) => (m.no_report ? '' : span(Number(m.report_age_ms))) },
  ], { key: (m) => `${m.tenant}/${m.name}` });
  /** @param {Api.MirrorListResponse} answer */
  function draw(answer) {
    table.set(answer.mirrors);
    if (!answer.mirrors.length) return 'No third-party license server is mirrored. To add one, see docs/flexnet/mirror.md.';
    return answer.mirrors.some((m) => m.stale) ? 'A mirror without a current report grants no seats. The alarms in Overview say why it has none.' : '';
  }
  return reader(app, { call: 'GET /v1/mirrors', ask: (signal) => app.ask('/v1/mirrors', {}, signal), draw }, table.el);
}

/** @param {Period} p */
const daemonKey = (p) => JSON.stringify([p.tenant, p.vendor, p.server, p.mirror]);

/** periodsOf joins the imports of each vendor daemon that overlap or touch. @param {Api.DebugLogImport[]} imports */
function periodsOf(imports) {
  const all = imports.map((log) => ({ ...daemonOf(log), from: Number(log.from_ms), to: Number(log.to_ms), missing: log.missing }));
  const sorted = all.filter((p) => p.from < p.to).toSorted((a, b) => byName(daemonKey(a), daemonKey(b)) || a.from - b.from);
  return [...grouped(sorted, daemonKey).values()].flatMap((ofDaemon) => {
    /** @type {Period[]} */
    const periods = [];
    for (const p of ofDaemon) {
      const last = periods.at(-1);
      if (last && p.from <= last.to) Object.assign(last, { to: Math.max(last.to, p.to), missing: last.missing || p.missing });
      else periods.push(p);
    }
    return periods;
  });
}

/** @param {App} app */
function logList(app) {
  /** @type {import('./table.js').Column<Period>[]} */
  const columns = [
    { name: 'Vendor', text: (p) => p.vendor },
    tenantColumn(app),
    { name: 'Server', kind: 'text', text: (p) => p.server },
    { name: 'Mirror', text: (p) => p.mirror },
    { name: 'From', text: (p) => stamp(instant(p.from)) },
    { name: 'To', text: (p) => stamp(instant(p.to)) },
    { name: 'Days', kind: 'num', text: (p) => decimal((p.to - p.from) / DAY) },
    { name: 'Records', optional: true, text: (p) => (p.missing ? 'missing; import the log again' : ''), level: (p) => p.missing && 'warn' },
  ];
  const table = new Table('Periods that debug logs cover', columns, { key: (p) => daemonKey(p) + p.from });
  /** @param {Api.DebugLogListResponse} answer */
  function draw(answer) {
    const periods = periodsOf(answer.imports);
    table.set(periods, SHOWN);
    if (periods.length > SHOWN) return `${number(periods.length - SHOWN)} more not shown. To see all, run: seatkeeper mirror list`;
    return periods.length ? '' : 'No debug log has been imported. Only a log shows the denials of a third-party server. '
      + 'To import one, someone with the role operator or admin must run: seatkeeper usage import FILE';
  }
  return reader(app, { call: 'GET /v1/debug-logs', ask: (signal) => app.ask('/v1/debug-logs', {}, signal), draw }, table.el);
}

/** @param {App} app @returns {View} */
export function mirrors(app) {
  const [running, logs] = [mirrorList(app), logList(app)];
  return { parts: [card('Mirrors', null, running.el), card('Debug logs', null, logs.el)], load() { running.load(); logs.load(); } };
}
