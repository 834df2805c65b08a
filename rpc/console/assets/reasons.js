// Plain-language explanations of why a checkout was denied and why a lease ended.
import { words } from './format.js';

/** @type {Record<string, [cause: string, advice: string]>} */
export const DENIED = {
  no_seats: ['no seats available', 'Wait until a seat is free.'],
  no_feature: ['feature not licensed', 'Check the feature name, or ask an administrator to install the license.'],
  version: ['version not licensed', 'Use an older version of the application, or ask an administrator for a newer license.'],
  license_expired: ['license expired', 'Ask an administrator to renew the license.'],
  not_started: ['license not yet valid', 'Wait until the license’s start date.'],
  excluded: ['excluded by policy', 'Ask an operator to change the policy.'],
  not_included: ['not on the policy’s include list', 'Ask an operator to add the user or host to the list.'],
  max_reached: ['policy limit reached', 'Close another application that uses the feature, or ask an operator to raise the limit.'],
  reserved_for_others: ['free seats are reserved', 'Wait for an unreserved seat, or ask an operator to change the reservation.'],
  too_many_requested: ['more seats requested than licensed', 'Request fewer seats.'],
  booking_unknown: ['booking canceled or expired', 'Book the seats again.'],
  borrow_off: ['borrowing not allowed', 'Use the feature while connected, without borrowing it.'],
  borrow_none_left: ['borrow limit reached', 'Wait until someone returns a borrowed seat.'],
  borrow_too_long: ['borrow period too long', 'Borrow the seat for a shorter time.'],
  sessions_exceeded: ['session limit reached', 'Close one of the user’s other sessions.'],
  overloaded: ['server overloaded', 'Try again in a moment.'],
};

/** @param {string} code */
export const denialCause = (code) => DENIED[code]?.[0] ?? words(code);

/** @param {string} code */
export const denialAdvice = (code) => DENIED[code]?.[1] ?? '';

/** @type {Record<string, [cause: string, advice?: string]>} a lease that its holder released has no advice */
const ENDED = {
  normal: ['released by the application'],
  client_exit: ['released when the application exited'],
  linger_over: ['released after its linger time'],
  missed_heartbeat: ['the application stopped sending heartbeats', 'Check whether the application crashed, the computer slept, the network or VPN was down, or the access token has expired.'],
  timeout: ['idle for too long, or the borrow period expired', 'Check out the seat again. An operator can change the idle timeout in the policy.'],
  removed_by_admin: ['revoked by an operator', 'Ask the license administrator for the reason.'],
  requeued: ['given to the queue by an operator', 'Keep the application running. It gets a seat back if it can wait for one.'],
  dequeued: ['granted from the queue, but never collected', 'Keep the application running while it waits for a seat.'],
};

/** @param {string} code */
export const endCause = (code) => ENDED[code]?.[0] ?? words(code);

/** @param {string} code */
export const endAdvice = (code) => ENDED[code]?.[1] ?? '';

/** wasLost reports whether a lease ended although its holder did not release it. @param {string} code */
export const wasLost = (code) => ENDED[code]?.length !== 1;
