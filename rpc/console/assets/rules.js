// Text descriptions of a policy's rules and groups.
import { number, plural, setting, words } from './format.js';

/** @param {Api.PolicyRule} r */
export const whom = (r) => (r.who_type ? `${words(r.who_type)} ${r.who}` : 'everyone') + (r.per && `, per ${r.per}`);

/** @param {{vendor: string}} part */
export const ofVendor = ({ vendor }) => vendor && ` of vendor ${vendor}`;

/** @param {Api.PolicyRule} r */
export const features = (r) => (r.feature || 'all features') + ofVendor(r);

const SEAT_RULES = new Set(['max', 'reserve', 'max_overdraft', 'soft_limit', 'borrow_low_water']);

/** amount formats a rule's value with its unit. @param {Api.PolicyRule} r */
export function amount(r) {
  const time = Number(r.time_ms) ? setting(Number(r.time_ms)) : '';
  if (r.kind === 'max_borrow_hours') return `${number(r.seats)} h`;
  if (r.kind === 'profile') return `TTL ${time || '–'}, grace period ${setting(Number(r.grace_ms))}`;
  return r.seats || SEAT_RULES.has(r.kind) ? plural(r.seats, 'seat') : time;
}
