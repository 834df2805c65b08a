// Counts the recently denied attempts of each feature, so that a full feature raises an alert only if someone needed it.
import { get } from './api.js';
import { now } from './clock.js';
import { DAY, instant } from './format.js';
import { counted, featureKey, free } from './pools.js';
/** @import { App } from './app.js' */

const RECENT = DAY / 24;
const EVERY = 5000;
const MAX_TENANTS = 20; // each tenant takes one request

export class Denied {
  /** @type {Map<string, number>} by featureKey */
  attempts = new Map();
  #next = 0;

  /** load sends no request unless a pool is full, and reloads at most every few seconds. @param {App} app */
  async load(app) {
    const tenants = new Set(app.status.pools.filter((p) => counted(p) && !free(p)).map((p) => p.tenant));
    if (!tenants.size || performance.now() < this.#next || !app.may('GET /v1/denials') || app.isClient) return;
    this.#next = Infinity;
    const attempts = new Map();
    try {
      for (const tenant of [...tenants].slice(0, MAX_TENANTS)) {
        const { totals } = await get('/v1/denials', { tenant, from: instant(now() - RECENT), totals: true, page_size: 1 });
        for (const c of totals?.by_feature ?? []) {
          const key = featureKey({ tenant, feature: c.key });
          attempts.set(key, (attempts.get(key) ?? 0) + c.denials); // several vendors can have a feature of this name
        }
      }
      this.attempts = attempts;
    } catch { /* keep the previous counts, so that an alert does not disappear because a request failed */ }
    this.#next = performance.now() + EVERY;
    app.assess();
  }
}
