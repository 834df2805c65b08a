// Silenced alerts. Each silence is stored as a note in the cluster, so it applies to all users.
import { get, post } from './api.js';
/** @import { App } from './app.js' */
/** @import { Finding } from './verdict.js' */

const MAX_TENANTS = 20; // each tenant takes one request

/** keyOf includes the severity in the note's key, so that a silenced alert reappears if it gets worse. @param {Finding} f */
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
    // If the notes cannot be read, the alerts are shown. That is safer than hiding them.
    await Promise.allSettled([...tenants].slice(0, MAX_TENANTS).map(async (tenant) => this.byTenant.set(tenant, (await get('/v1/notes', { tenant })).notes)));
    this.app.redraw();
  }

  /** @param {Finding} f @param {string} text @param {number} keep milliseconds; 0 removes the note */
  set(f, text, keep) { return post('/v1/notes', { tenant: this.tenantOf(f), key: keyOf(f), text, keep_ms: String(keep) }); }
}
