// Formatting of numbers, times and names.
import { now } from './clock.js';

export const UNKNOWN = 'unknown';
export const DAY = 86400e3;
export const QUARTER_HOUR = 900e3;
export const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;
export const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];

const plain = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const tenths = new Intl.NumberFormat('en', { minimumFractionDigits: 1, maximumFractionDigits: 1 });
const cents = new Intl.NumberFormat('en', { minimumFractionDigits: 2, maximumFractionDigits: 2 });

// byName compares names regardless of case, and the numbers in them by value.
export const byName = new Intl.Collator('en', { numeric: true }).compare;

/** @param {number | string} n the API sends 64-bit integers as strings */
export const number = (n) => plain.format(typeof n === 'string' ? BigInt(n) : n);

/** @param {number} n */
export const decimal = (n) => tenths.format(n);

/** percent formats a fraction of 1. @param {number} share */
export const percent = (share) => `${decimal(share * 100)} %`;

/** exactMoney formats an amount with two decimals, so that a column of amounts lines up. @param {number} n */
export const exactMoney = (n) => cents.format(n);

/** money formats an amount in an unspecified currency. It omits the decimals of a whole amount. @param {number} n */
export const money = (n) => exactMoney(n).replace(/\.00$/, '');

/** @param {number} n */
export const signedMoney = (n) => (n <= -0.005 ? '\u2212' : '') + money(Math.abs(n));

/** @param {number} n */
export const unlessZero = (n) => (n ? number(n) : '');

/** @param {number} n @param {string} one */
export const plural = (n, one, many = `${one}s`) => `${number(n)} ${n === 1 ? one : many}`;

/** joined joins the non-empty parts with a middle dot. @param {unknown[]} parts */
export const joined = (...parts) => parts.filter(Boolean).join(' · ');

export const NAMED = 5;

/** some joins the first few names, and counts the others. @param {string[]} names */
export function some(names, all = names.length, separator = ', ') {
  const named = names.slice(0, NAMED);
  return named.join(separator) + (all > named.length ? ` and ${number(all - named.length)} more` : '');
}

/** sentence turns a message from the API into a sentence. @param {string} text */
export const sentence = (text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

/** words turns a snake_case code from the API into words. @param {string} code */
export const words = (code) => code.replaceAll('_', ' ');

/** @param {number} n */
export const two = (n) => String(n).padStart(2, '0');

/** @param {number} ms */
export function span(ms) {
  const sec = Math.max(0, Math.round(ms / 1000));
  if (sec < 60) return `${sec} s`;
  if (sec < 3600) return `${Math.floor(sec / 60)} min ${two(sec % 60)} s`;
  if (sec < 86400) return `${Math.floor(sec / 3600)} h ${two(Math.floor(sec / 60) % 60)} min`;
  return `${Math.floor(sec / 86400)} d ${Math.floor(sec / 3600) % 24} h`;
}

/** setting formats a configured duration, such as 2 h, 90 s or 1 h 30 min. @param {number} ms */
export function setting(ms) {
  if (ms > 60e3 && ms < 120e3) return `${ms / 1000} s`;
  let left = ms;
  const out = [];
  for (const [name, unit] of Object.entries({ d: DAY, h: 3600e3, min: 60e3, s: 1e3 })) {
    const n = unit === 1e3 ? Math.round(left / 100) / 10 : Math.floor(left / unit);
    left -= n * unit;
    if (n) out.push(`${n} ${name}`);
  }
  return out.join(' ') || '0 s';
}

/** local formats a time as ISO 8601 in the browser's time zone. @param {number} t */
const local = (t) => new Date(t - new Date(t).getTimezoneOffset() * 60e3).toISOString();

/** @param {number} t */
export const day = (t) => local(t).slice(0, 10);
/** @param {number} t */
export const hour = (t) => local(t).slice(11, 16);
/** @param {number} t */
export const minute = (t) => local(t).slice(11, 19);
/** instant formats a time for the API, as RFC 3339 in UTC. @param {number} t */
export const instant = (t) => `${new Date(t).toISOString().slice(0, 19)}Z`;

/** stamp formats an RFC 3339 time in local time, with its date. @param {string} text */
export const stamp = (text) => `${day(Date.parse(text))} ${hour(Date.parse(text))}`;

/** monthName turns "2026-02" into "Feb 2026". @param {string} month */
export const monthName = (month) => `${MONTHS[Number(month.slice(5)) - 1]} ${month.slice(0, 4)}`;

/**
 * moment formats a time for a chart that spans width milliseconds. It includes seconds only for short spans, and
 * only the date for long ones.
 * @param {number} t @param {number} width
 */
export function moment(t, width) {
  if (width > 70 * DAY) return day(t);
  const text = (width < 600e3 ? minute : hour)(t);
  return day(t) === day(now()) ? text : `${day(t)} ${text}`;
}

// zone returns the browser's UTC offset, such as UTC+02:00.
export function zone() {
  const east = -new Date().getTimezoneOffset();
  const [h, m] = [Math.floor(Math.abs(east) / 60), Math.abs(east) % 60];
  return `UTC${east ? `${east < 0 ? '\u2212' : '+'}${two(h)}:${two(m)}` : ''}`;
}

/** when formats an RFC 3339 time in local time. It omits the date if it is today. */
export function when(text = '') {
  const t = Date.parse(text);
  if (Number.isNaN(t)) return text;
  return day(t) === day(now()) ? minute(t) : `${day(t)} ${hour(t)}`;
}

/**
 * dayIn returns the date of t in a license's time zone, which is an offset such as "+02:00" and defaults to UTC.
 * @param {number} t
 */
export function dayIn(t, tz = '') {
  const [, sign, h, m] = /^([+-])(\d\d):(\d\d)$/.exec(tz) ?? [];
  const shift = sign ? (sign === '-' ? -1 : 1) * (Number(h) * 60 + Number(m)) * 60e3 : 0;
  return new Date(t + shift).toISOString().slice(0, 10);
}

/**
 * lastDay returns the last day on which a license is valid. expiry is the first instant after that day.
 * @param {string} expiry
 */
export const lastDay = (expiry, tz = '') => (expiry ? dayIn(Date.parse(expiry) - 1000, tz) : 'never');

/**
 * howSoon describes an expiry relative to the user's current date. Because of time zones, a license's last day can be
 * the user's yesterday, so an expiry today or tomorrow includes the local time.
 * @param {string} expiry @param {number} today
 */
export function howSoon(expiry, today) {
  const daysTo = (/** @type {string} */ date) => (Date.parse(date) - Date.parse(day(today))) / DAY;
  const last = Date.parse(expiry) - 1000;
  const near = ['today', 'tomorrow'][daysTo(day(last))];
  return near ? `${near} at ${hour(last)}` : `within ${plural(Math.ceil((Date.parse(expiry) - today) / DAY), 'day')}`; // as in the alarm's text
}

/** nodeName returns a node ID without its random suffix. */
export const nodeName = (id = '') => id.replace(/-[0-9a-f]{8}$/, '') || 'none';

/** seats formats seat numbers as ranges, so that 1,2,3,4,7 becomes "1–4, 7". @param {number[]} list */
export function seats(list) {
  const out = [];
  const sorted = list.toSorted((a, b) => a - b);
  for (let i = 0; i < sorted.length;) {
    let j = i;
    while (j + 1 < sorted.length && sorted[j + 1] === sorted[j] + 1) j++;
    out.push(i === j ? `${sorted[i]}` : `${sorted[i]}–${sorted[j]}`);
    i = j + 1;
  }
  return out.join(', ');
}
