// Text descriptions of a policy's rules and groups.
import { joined, number, plural, setting, words } from './format.js';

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

/**
 * statements returns one line for each setting, group, member and rule of a policy, so that two policies can be
 * compared.
 * @param {Api.Policy | null} [policy]
 */
export function statements(policy) {
  if (!policy) return new Set();
  return new Set([
    ...(policy.ignore_case ? ['names are case-insensitive'] : []),
    ...policy.ignore_case_of.map((vendor) => `names are case-insensitive for vendor ${vendor}`),
    ...policy.groups.flatMap((g) => {
      const name = `${g.hosts ? 'host group' : 'group'} ${g.name}${ofVendor(g)}`;
      return [joined(name, g.priority && `priority ${g.priority}`), ...g.members.map((member) => `${member} in ${name}`)];
    }),
    ...policy.rules.map((r) => joined(words(r.kind), features(r), whom(r), amount(r))),
  ]);
}
