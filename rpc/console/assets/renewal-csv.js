// The CSV file of the renewal report. Its columns and cells are those of "seatkeeper usage renewal -o csv".
/** @typedef {Api.RenewalPool} Pool */

/** @param {number | undefined} n @param {number} digits */
const fixed = (n, digits) => (n === undefined ? '' : Number(n.toFixed(digits)));

/**
 * renewalLines returns the header and one line for each row.
 * @param {Pool[]} pools @param {(p: Pool) => boolean} known reports whether the period has data for a row
 * @param {(p: Pool) => string} expires returns the last valid day
 * @returns {import('./export.js').Lines}
 */
export function renewalLines(pools, known, expires) {
  const figure = (/** @type {(p: Pool) => string | number} */ cell) => (/** @type {Pool} */ p) => (known(p) ? cell(p) : '');
  /** @type {Record<string, (p: Pool) => string | number>} */
  const columns = {
    TENANT: (p) => p.tenant,
    VENDOR: (p) => p.vendor,
    FEATURE: (p) => p.feature,
    VERSION: (p) => p.version,
    SEATS: (p) => (p.uncounted && 'uncounted') || (p.seats_unknown ? '' : p.seats),
    EXPIRES: expires,
    PEAK: figure((p) => p.peak),
    P95: figure((p) => p.p95),
    HOURS_AT_CAPACITY: figure((p) => (p.uncounted ? '' : fixed(p.hours_at_capacity, 1))),
    USERS: figure((p) => p.users),
    DENIALS: figure((p) => p.denials),
    LAST_USE: (p) => p.last_use,
    RECOMMENDED: (p) => p.recommended ?? '',
    PRICE: (p) => fixed(p.price, 2),
    ANNUAL_COST: (p) => fixed(p.annual_cost, 2),
    ANNUAL_SAVING: (p) => fixed(p.annual_saving, 2),
    PAID_BY: (p) => p.paid_by,
    CHECKOUTS: figure((p) => p.checkouts),
    SEAT_HOURS: figure((p) => fixed(p.seat_hours, 2)),
    LOWER_BOUND: (p) => (p.lower_bound ? 'yes' : 'no'),
    SERVER: (p) => p.server,
    VARIANT: (p) => p.variant,
    OBSERVED_DAYS: (p) => p.observed_days,
    RECOMMENDED_LOW: (p) => p.recommended_low ?? '',
    RECOMMENDED_HIGH: (p) => p.recommended_high ?? '',
    WAITS: figure((p) => p.waits),
    HOURS_WAITED: figure((p) => fixed(p.hours_waited, 1)),
    FEATURES: (p) => p.features.join(' '),
    NOTES: (p) => [...p.warnings, p.no_recommendation].filter(Boolean).join(' '),
    RECOMMENDED_RESERVED: (p) => (p.recommended === undefined ? '' : p.recommended_reserved),
  };
  return [Object.keys(columns), ...pools.map((p) => Object.values(columns).map((cell) => cell(p)))];
}
