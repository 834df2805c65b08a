// Recent usage of each feature version, for the overview's charts. A series starts with the cluster's usage records
// and continues with the values that the page has received while connected. Only changes are stored, so a quiet day
// takes two points.
import { get } from './api.js';
import { now } from './clock.js';
import { DAY, hour, instant } from './format.js';
import { counted, grouped, sum, versionKey } from './pools.js';
/** @import { App } from './app.js' */
/** @import { Point, Series } from './chart.js' */

const MAX_POINTS = 3000; // per feature version
const MAX_VERSIONS = 500;
const STEP = 300e3; // the resolution of the usage records; it is multiplied by the number of pools in hundreds, rounded up

export class History {
  /** @type {Map<string, Point[]>} */
  seen = new Map();
  since = 0;
  /** @type {{from: number, points: Map<string, Api.ConcurrencyPoint[]>, source: string} | undefined} */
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
    for (const [key, pools] of [...grouped(all, versionKey)].slice(0, MAX_VERSIONS)) {
      const points = this.seen.get(key) ?? [];
      this.seen.set(key, points);
      const [used, total] = [sum(pools, (p) => p.in_use), sum(pools.filter(counted), (p) => p.total)];
      if (points.at(-1)?.used !== used || points.at(-1)?.total !== total) points.push({ t, used, total });
      if (points.length > MAX_POINTS) { // merge the two oldest points and keep their peak
        points[0].used = Math.max(points[0].used, points[1].used);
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
    if (this.records || !app.may('GET /v1/usage/concurrency')) return;
    const age = Number(app.status.cluster_time_ms) + STEP;
    const from = now() - Math.min(DAY, age);
    const step = STEP * Math.ceil((app.status.pools.length + 1) / 100);
    try {
      const answer = await get('/v1/usage/concurrency', { tenant: app.tenant, from: instant(from), step_ms: String(step), by_version: true });
      const source = `${age < DAY ? 'since the cluster was created' : 'last 24 hours'}, ${answer.truncated ? 'incomplete on this node' : 'from usage records'}`;
      this.records = { from, source, points: grouped(answer.points, versionKey) };
    } catch { /* the charts show live data only, and their heading says so */ }
    app.redraw();
  }

  source() { return this.records?.source ?? `live data since ${hour(this.since)}`; }

  /** @param {Api.PoolStatus} pool @returns {Series} */
  day(pool) {
    const seen = this.seen.get(versionKey(pool)) ?? [{ t: now(), used: pool.in_use, total: counted(pool) ? pool.total : 0 }];
    if (!this.records) return { points: seen, from: this.since, until: now() };
    const [{ from }, { total }] = [this.records, seen[0]];
    const before = this.records.points.get(versionKey(pool))?.map((p) => ({ t: Date.parse(p.start), used: p.peak, total })) ?? [{ t: from, used: 0, total }];
    return { points: [...before.filter((p) => p.t < seen[0].t), ...seen], from, until: now() };
  }
}
