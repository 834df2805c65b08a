// Recent usage of each feature version or mirrored feature, for the overview's charts. A series starts with the usage records
// and continues with the values that the page has received while connected. Only changes are stored, so a quiet day
// takes two points.
import { get } from './api.js';
import { now } from './clock.js';
import { DAY, QUARTER_HOUR, hour, instant } from './format.js';
import { counted, editionOf, featureKey, grouped, sum, versionKey } from './pools.js';
import { blanks, created } from './coverage.js';
import { toPoint } from './chart.js';
/** @import { App } from './app.js' */
/** @import { Point, Series } from './chart.js' */

const MAX_POINTS = 3000; // per feature version
const MAX_VERSIONS = 500;
const POOLS_PER_STEP = 300; // the step of the recorded usage is a quarter hour for each this many pools

/** seriesKey joins the versions of a mirrored feature, because the use in a debug log has no version. @param {Api.PoolStatus} pool */
export const seriesKey = (pool) => versionKey(pool.external ? { ...pool, version: '' } : pool);

export class History {
  /** @type {Map<string, Point[]>} */
  seen = new Map();
  since = 0;
  /** @type {Map<string, Api.PoolStatus[]>} */
  versions = new Map();
  /** @type {{from: number, points: Map<string, Api.ConcurrencyPoint[]>, source: string, coverage: Api.Coverage | null} | undefined} */
  records;

  // resume discards the live data after a disconnect, because only the usage records can fill the gap.
  resume() {
    this.seen.clear();
    this.since = now();
    this.records = undefined;
  }

  /** add records the usage in one frame. @param {Api.PoolStatus[]} all */
  add(all) {
    const t = now();
    this.versions = grouped(all, seriesKey);
    for (const [key, pools] of [...this.versions].slice(0, MAX_VERSIONS)) {
      const points = this.seen.get(key) ?? [];
      this.seen.set(key, points);
      const [used, total] = [sum(pools, (p) => p.in_use), sum(pools.filter(counted), (p) => p.total)];
      if (points.at(-1)?.used !== used || points.at(-1)?.total !== total) points.push({ t, used, total });
      if (points.length > MAX_POINTS) { // merge the two oldest points and keep their peak
        points[0].used = Math.max(points[0].used ?? 0, points[1].used ?? 0);
        points.splice(1, 1);
      }
    }
  }

  /** recall fetches the usage records for the time before the page connected. @param {App} app */
  async recall(app) {
    if (now() - this.since > DAY / 24 && this.records) { // advance the 24-hour window once an hour
      this.resume();
      this.add(app.status.pools);
    }
    if (this.records || app.status.omitted || !app.status.pools.length || !app.may('GET /v1/usage/concurrency')) return;
    const step = QUARTER_HOUR * Math.ceil((app.status.pools.length + 1) / POOLS_PER_STEP);
    const start = Math.floor((now() - DAY) / QUARTER_HOUR) * QUARTER_HOUR;
    try {
      const ask = (/** @type {boolean} */ versions) => get('/v1/usage/concurrency', { tenant: app.tenant, from: instant(start), step_ms: String(step), by_version: versions }, app.leaving);
      const answers = await Promise.all([...new Set(app.status.pools.map((p) => !p.external))].map(ask));
      const points = answers.flatMap((answer) => answer.points);
      const { coverage } = answers[0];
      const source = `${created(coverage) ? 'since the cluster was created' : 'last 24 hours'}, from usage records`;
      this.records = { from: created(coverage) || start, source, coverage, points: grouped(points, versionKey) };
    } catch { /* the charts show live data only, and their heading says so */ }
    app.redraw();
  }

  /** recorded returns the usage records of a pool's series. A debug log names the vendor even if the mirror's report does not. @param {Api.PoolStatus} pool */
  recorded(pool) {
    const isLogOf = (/** @type {Api.ConcurrencyPoint} */ p) => !p.version && featureKey(p) === featureKey(pool) && !this.versions.has(versionKey(p));
    const logged = pool.vendor === 'unknown' ? [...this.records?.points.values() ?? []].find(([first]) => isLogOf(first)) : undefined;
    return logged ?? this.records?.points.get(seriesKey(pool));
  }

  /** @param {Api.PoolStatus} pool */
  wasUsed(pool) { return Boolean(this.recorded(pool) || this.seen.get(seriesKey(pool))?.some((p) => p.used)); }

  /** isShared reports whether a pool's series includes other editions or versions, which the usage records do not keep apart. @param {Api.PoolStatus} pool */
  isShared(pool) { return Boolean(this.versions.get(seriesKey(pool))?.some((p) => editionOf(p) !== editionOf(pool) || p.version !== pool.version)); }

  source() { return this.records?.source ?? `live data since ${hour(this.since)}`; }

  /** @param {Api.PoolStatus} pool @returns {Series} */
  day(pool) {
    const seen = this.seen.get(seriesKey(pool)) ?? [{ t: now(), used: pool.in_use, total: counted(pool) ? pool.total : 0 }];
    if (!this.records) return { points: seen, from: this.since, until: now() };
    const { from, coverage } = this.records;
    const before = this.recorded(pool)?.map(toPoint) ?? [{ t: from, used: 0, total: 0 }];
    const gaps = blanks(coverage).map(([start, end]) => /** @type {[number, number]} */ ([start, Math.min(end, seen[0].t)]));
    return { points: [...before.filter((p) => p.t < seen[0].t), ...seen], from, until: now(), blanks: gaps };
  }
}
