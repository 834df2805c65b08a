// Helpers that interpret the status of a pool.
import { now } from './clock.js';
import { howSoon, lastDay, number } from './format.js';

/**
 * @typedef {{version?: string, variant?: string, terms?: Api.PoolTerms | null, lineage?: Api.LicenseLineage | null,
 *   external?: {mirror: string, highest_version?: string} | null}} Labeled
 */

/** @type {Record<string, string>} */
const LEVELS = { critical: 'bad', warning: 'warn', info: 'note' };

/** levelOf returns the style of an alarm's severity, or '' if there is no alarm. @param {string} severity */
export const levelOf = (severity) => LEVELS[severity] ?? '';

/** isRetired reports whether the node that serves this page has been retired. Only that node raises the alarm. @param {Api.StatusResponse} status */
export const isRetired = (status) => status.active_alarms.some((a) => a.kind === 'retired');

/** @param {{tenant?: string, feature?: string}} p */
export const featureKey = (p) => `${p.tenant}/${p.feature}`;
/** productKey keeps apart the features of two vendors that have the same name. @param {{tenant?: string, vendor?: string, feature?: string}} p */
export const productKey = (p) => `${p.vendor}/${featureKey(p)}`;
/** @param {{tenant: string, vendor: string, feature: string, version: string}} p */
export const versionKey = (p) => `${productKey(p)} ${p.version}`;

/** counted reports whether a pool has a limited number of seats. @param {Api.PoolStatus} p */
export const counted = (p) => p.total > 0 && !p.uncounted;

/** @param {Api.PoolStatus} p */
export const free = (p) => p.free ?? 0;

/** unpaid counts the idle seats of a pool for which too few license tokens or suite seats are left. @param {Api.PoolStatus} p */
export const unpaid = (p) => (p.draw && counted(p) ? Math.max(0, p.total - p.in_use - p.reserved - p.held_back - free(p)) : 0);

/**
 * serverName names a third-party license server. It returns '' for seats that are not mirrored.
 * @param {{mirror: string, server: string} | null} [external]
 */
export const serverName = (external) => (external ? external.server || `the server of mirror ${external.mirror}` : '');

/** poolVersion returns the highest version for which a pool grants seats, or '' if that is unknown. @param {Labeled} p */
export const poolVersion = (p) => p.version || p.external?.highest_version || '';

/** editionOf returns the edition of a pool, license entry, lease or request. @param {Labeled} item */
export const editionOf = (item) => item.variant || item.terms?.variant || item.lineage?.variant || '';

/** leaseVersion prefers the requested version for a checkout on a third-party server. @param {Api.LeaseEntry} l */
export const leaseVersion = (l) => (l.external && l.requested_version) || l.version;

/** @template T @param {T[]} list @param {(item: T) => number} value */
export const sum = (list, value) => list.reduce((n, item) => n + value(item), 0);

/** grouped groups items by key and preserves their order. @template T @param {T[]} list @param {(item: T) => string} key */
export function grouped(list, key) {
  /** @type {Map<string, T[]>} */
  const groups = new Map(list.map((item) => [key(item), []]));
  for (const item of list) groups.get(key(item))?.push(item);
  return groups;
}

/**
 * multiTenant reports whether the page shows more than one tenant, in which case each item must name its tenant.
 * @param {Api.StatusResponse} status its pools are sorted by tenant
 * @param {{tenant: string}[]} items other items shown on the same page
 */
export const multiTenant = ({ pools, omitted }, items = []) => Boolean(omitted)
  || new Set([...pools.slice(0, 1), ...pools.slice(-1), ...items].map((x) => x.tenant)).size > 1;

/** @param {{status: Api.StatusResponse}} app */
export const tenantColumn = (app) => ({
  name: 'Tenant',
  kind: 'tenant',
  text: (/** @type {{tenant: string}} */ item) => item.tenant,
  shown: (/** @type {{tenant: string}[]} */ items) => multiTenant(app.status, items),
});

/** today returns the time that the cluster uses to check license dates. @param {Api.StatusResponse} status */
export const today = (status) => Date.parse(status.calendar) || now();

/**
 * ending describes the expiry of seats that have not been renewed. The level is empty if the expiry is still far off.
 * @param {Api.StatusResponse} status @param {Api.PoolStatus} p @param {Api.PoolEnd} end
 * @returns {{level: string, text: string, date: string}}
 */
export function ending(status, p, end) {
  const at = today(status);
  const date = lastDay(end.at, end.tz);
  const level = levelOf(end.severity);
  const expired = Date.parse(end.at) <= at;
  const part = counted(p) && end.seats < p.total;
  const what = part ? `${number(end.seats)} of ${number(p.total)} seats` : 'license';
  if (expired && Date.parse(end.grace_end) > at) return { date, level, text: `${what} in grace days until ${lastDay(end.grace_end, end.tz)}` };
  if (expired) return { date, level, text: 'license expired' };
  if (!level) return { date, level, text: part ? what : '' };
  return { date, level, text: `${what} ${part && end.seats > 1 ? 'expire' : 'expires'} ${howSoon(end.at, at)}` };
}
