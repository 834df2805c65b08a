// Findings that were put aside. The cluster keeps the notes, so all viewers see the same.
import { get, post } from './api.js';
/** @import { App } from './app.js' */
/** @import { Finding } from './verdict.js' */

const MOST_TENANTS = 20; // one call each

/** With the level in its key, a finding comes back when it gets worse. @param {Finding} f */
const keyOf = (f) => `finding/${f.level}/${f.key}`;

export class Notes {
  /** @type {Map<string, Api.Note[]>} */
  byTenant = new Map();

  /** @param {App} app */
  constructor(app) { this.app = app; }

  /** @param {Finding} f */
  tenantOf(f) { return f.tenant ?? this.app.oneTenant; }

  /** @param {Finding} f */
  of(f) { return this.byTenant.get(this.tenantOf(f))?.find((note) => note.key === keyOf(f)); }

  async load() {
    if (!this.app.may('GET /v1/notes') || this.app.frame.stale) return;
    const tenants = new Set([this.app.oneTenant, ...this.app.findings.map((f) => this.tenantOf(f))]);
    // A finding whose note cannot be read is shown, which is the safe side.
    await Promise.allSettled([...tenants].slice(0, MOST_TENANTS).map(async (tenant) => this.byTenant.set(tenant, (await get('/v1/notes', { tenant })).notes)));
    this.app.redraw();
  }

  /** @param {Finding} f @param {string} text @param {number} keep milliseconds; 0 removes the note */
  set(f, text, keep) { return post('/v1/notes', { tenant: this.tenantOf(f), key: keyOf(f), text, keep_ms: String(keep) }); }
}
