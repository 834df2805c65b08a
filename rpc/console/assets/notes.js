// Silenced alarms. Each silence is stored as a note in the cluster, so it applies to all users.
import { get, post } from './api.js';
import { levelOf } from './pools.js';
/** @import { App } from './app.js' */

const MAX_TENANTS = 20; // each tenant takes one request

/** keyOf includes the severity in the note's key, so that a silenced alarm reappears if it gets worse. @param {Api.Alarm} a */
const keyOf = (a) => `finding/${levelOf(a.severity)}/${a.kind}/${a.subject}`;

export class Notes {
  /** @type {Map<string, Api.Note[]>} */
  byTenant = new Map();

  /** @param {App} app */
  constructor(app) { this.app = app; }

  /** @param {Api.Alarm} a */
  tenantOf(a) { return a.tenant || this.app.oneTenant; }

  /** @param {Api.Alarm} a */
  of(a) { return this.byTenant.get(this.tenantOf(a))?.find((note) => note.key === keyOf(a)); }

  async load() {
    if (!this.app.may('GET /v1/notes') || this.app.frame.stale) return;
    const tenants = new Set([this.app.oneTenant, ...this.app.alarms.map((a) => this.tenantOf(a))]);
    // If the notes cannot be read, the alarms are shown. That is safer than hiding them.
    await Promise.allSettled([...tenants].slice(0, MAX_TENANTS).map(async (tenant) => this.byTenant.set(tenant, (await get('/v1/notes', { tenant })).notes)));
    this.app.redraw();
  }

  /** @param {Api.Alarm} a @param {string} text @param {number} keep milliseconds; 0 removes the note */
  set(a, text, keep) { return post('/v1/notes', { tenant: this.tenantOf(a), key: keyOf(a), text, keep_ms: String(keep) }); }
}
