// What the figures of a pool mean.
import { now } from './clock.js';
import { DAY, howSoon, lastDay, number } from './format.js';

const SOON = 30 * DAY; // before its end a licence is worth a line
const URGENT = 7 * DAY;

/** @param {{tenant: string, feature: string}} p */
export const featureKey = (p) => `${p.tenant}/${p.feature}`;
/** @param {{tenant: string, feature: string, version: string}} p */
export const versionKey = (p) => `${featureKey(p)}/${p.version}`;

/** counted pools can run out. @param {Api.PoolStatus} p */
export const counted = (p) => p.total > 0 && !p.uncounted;

/** @param {Api.PoolStatus} p */
export const free = (p) => p.free ?? Math.max(0, p.total - p.in_use - p.reserved - p.held_back);

/**
 * endsOf also reads the pool of an older leader, which says neither what is free nor what is renewed.
 * @param {Api.PoolStatus} p @returns {Api.PoolEnd[]}
 */
export function endsOf(p) {
  if (p.ends.length || p.free !== undefined || !p.expiry) return p.ends;
  return [{ seats: p.total, at: p.expiry, tz: p.tz, grace_end: p.grace_end }];
}

/** mirrorOf names the mirror that has this project or instance id, if any. @param {string} name */
export const mirrorOf = (name) => /^mirror:(.+)/.exec(name)?.[1];

/** @template T @param {T[]} list @param {(item: T) => number} value */
export const sum = (list, value) => list.reduce((n, item) => n + value(item), 0);

/** grouped keeps the order of the list. @template T @param {T[]} list @param {(item: T) => string} key */
export function grouped(list, key) {
  /** @type {Map<string, T[]>} */
  const groups = new Map(list.map((item) => [key(item), []]));
  for (const item of list) groups.get(key(item))?.push(item);
  return groups;
}

/**
 * several reports whether the page shows more than one tenant, so that each thing needs its tenant's name.
 * @param {Api.StatusResponse} status its pools are in the order of their tenants
 * @param {{tenant: string}[]} items what is shown with them
 */
export const several = ({ pools }, items = []) => new Set([...pools.slice(0, 1), ...pools.slice(-1), ...items].map((x) => x.tenant)).size > 1;

/** @param {{status: Api.StatusResponse}} app */
export const tenantColumn = (app) => ({
  name: 'Tenant',
  kind: 'tenant',
  text: (/** @type {{tenant: string}} */ item) => item.tenant,
  shown: (/** @type {{tenant: string}[]} */ items) => several(app.status, items),
});

/** allocationsOf is the address of the holders of a pool. @param {Api.StatusResponse} status @param {Api.PoolStatus} p */
export const allocationsOf = (status, p) => `#allocations?${new URLSearchParams({ feature: p.feature, ...(several(status) && { tenant: p.tenant }) })}`;

/** today is the instant that the cluster judges licences by. @param {Api.StatusResponse} status */
export const today = (status) => Date.parse(status.calendar) || now();

/**
 * ending words an end of seats that are not renewed; its level is empty while it is far.
 * @param {Api.StatusResponse} status @param {Api.PoolStatus} p @param {Api.PoolEnd} end
 * @returns {{level: 'bad' | 'warn' | '', text: string, date: string}}
 */
export function ending(status, p, end) {
  const at = today(status);
  const date = lastDay(end.at, end.tz);
  const left = Date.parse(end.at) - at;
  const grace = Date.parse(end.grace_end) - at;
  const part = counted(p) && end.seats < p.total;
  const what = part ? `${number(end.seats)} of ${number(p.total)} seats` : 'licence';
  if (left <= 0 && grace > 0) return { date, level: grace < URGENT ? 'bad' : 'warn', text: `${what} in grace until ${lastDay(end.grace_end, end.tz)}` };
  if (left <= 0) return { date, level: 'bad', text: 'licence expired' };
  const text = `${what} ${part && end.seats > 1 ? 'end' : 'ends'} ${howSoon(end.at, end.tz, at)}`;
  if (left >= SOON) return { date, level: '', text: part ? what : '' };
  return { date, level: left < URGENT ? 'bad' : 'warn', text };
}
