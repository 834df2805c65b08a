// A page's subject is its tenant, vendor, server, feature, user and period. It is read from the URL, and every link and request is made from it.
import { DAY, QUARTER_HOUR, day, instant } from './format.js';
import { now } from './clock.js';
import { multiTenant } from './pools.js';
import { sameUser } from './names.js';
/** @import { App } from './app.js' */

/** @typedef {{tenant?: string, vendor?: string, server?: string, feature?: string, user?: string, project?: string}} Names */
/** @typedef {Names & {days?: string, from?: string, to?: string}} Subject an empty part selects everything */

export const PERIODS = {
  1: 'Last 24 hours', 7: 'Last 7 days', 30: 'Last 30 days', 90: 'Last 90 days', 180: 'Last 180 days', 365: 'Last 12 months',
  month: 'Last month', quarter: 'Last quarter', dates: 'Custom range',
};

// UNKNOWN_VENDOR is the vendor of a mirrored pool whose server does not name one. A debug log of that server does.
export const UNKNOWN_VENDOR = 'unknown';

/** @type {(keyof Names)[]} */
const PRODUCT = ['tenant', 'vendor', 'feature'];

/**
 * SECTIONS says which names each section can select, and its default period in days, if it has one. In a URL, the name that is
 * the page's title has the parameter "name".
 * @type {Record<string, {names: (keyof Names)[], days?: number, title?: keyof Names} | undefined>}
 */
const SECTIONS = {
  overview: { names: ['vendor'] },
  leases: { names: [...PRODUCT, 'user'] },
  denials: { names: [...PRODUCT, 'user'], days: 7 },
  usage: { names: [...PRODUCT, 'server', 'user', 'project'], days: 30 },
  renewal: { names: ['vendor'], days: 365 },
  feature: { names: [...PRODUCT, 'server'], days: 30, title: 'feature' },
  user: { names: ['tenant', 'user'], days: 30, title: 'user' },
  licenses: { names: ['vendor'] },
  policy: { names: ['tenant'] },
  changes: { names: [], days: 30 },
};

/** @type {Record<string, {names: (keyof Names)[], period?: boolean} | undefined>} what each route of the API can select; the others, only a tenant */
const ROUTES = {
  '/v1/leases': { names: [...PRODUCT, 'user'] },
  '/v1/queue': { names: [...PRODUCT, 'user'] },
  '/v1/bookings': { names: PRODUCT },
  '/v1/denials': { names: [...PRODUCT, 'user'], period: true },
  '/v1/usage': { names: [...PRODUCT, 'user'], period: true },
  '/v1/usage/sums': { names: [...PRODUCT, 'user', 'project'], period: true },
  '/v1/usage/concurrency': { names: [...PRODUCT, 'user', 'project'], period: true },
  '/v1/usage/heatmap': { names: [...PRODUCT, 'user', 'project'], period: true },
  '/v1/usage/renewal': { names: [...PRODUCT, 'server'], period: true },
  '/v1/plan': { names: [...PRODUCT, 'server'], period: true },
  '/v1/changes': { names: ['tenant'], period: true },
};

/** @param {Subject} subject @param {(keyof Names)[]} names @returns {Record<string, string>} */
const pick = (subject, names) => Object.fromEntries(names.map((name) => [name, subject[name] ?? '']));

/** defaultDays returns the period that a section shows unless its URL has one. @param {string} section */
export const defaultDays = (section) => String(SECTIONS[section]?.days ?? '');

/**
 * subjectOf reads the subject of a section from its URL. An end user's page is always their own.
 * @param {App} app @param {string} section @param {URLSearchParams} params @returns {Subject}
 */
export function subjectOf(app, section, params) {
  const { names = [], days, title } = SECTIONS[section] ?? {};
  /** @type {Subject} */
  const subject = Object.fromEntries(names.map((name) => [name, params.get(name === title ? 'name' : name) ?? '']));
  if (title === 'user' && (app.isClient || (!subject.user && !app.may('GET /v1/usage/sums')))) subject.user = app.frame.who.user;
  subject.tenant ||= (title && subject[title]) || section === 'policy' ? app.oneTenant : app.tenant;
  if (!days) return subject;

  const chosen = params.get('days') ?? '';
  subject.days = Object.hasOwn(PERIODS, chosen) ? chosen : defaultDays(section);
  if (subject.days !== 'dates') return subject;
  const [from, to] = ['from', 'to'].map((key) => params.get(key) ?? '').map((date) => (Date.parse(`${date}T00:00`) ? date : ''));
  return { ...subject, from: from || day(now() - days * DAY), to };
}

/** urlOf returns the URL of a section, without the parameters that are empty. @param {string} section @param {Record<string, string | undefined>} params */
export function urlOf(section, params) {
  const search = new URLSearchParams(Object.entries(params).flatMap(([key, value]) => (value ? [[key, value]] : [])));
  return `#${section}${search.size ? `?${search}` : ''}`;
}

/** paramsOf returns the URL parameters with which a section shows the names of an item. @param {App} app @param {string} section @param {Names} item */
export function paramsOf(app, section, item) {
  const { names = [], title } = SECTIONS[section] ?? {};
  const params = pick(item, app.status.omitted ? [...names, 'tenant'] : names);
  if (params.tenant === 'default' && !multiTenant(app.status, [{ tenant: 'default' }])) params.tenant = '';
  if (title && params.vendor === UNKNOWN_VENDOR) params.vendor = '';
  return title ? { name: params[title], ...params, [title]: '' } : params;
}

/** linkTo makes every link to a section. It keeps the period of the current page. @param {App} app @param {string} section @param {Names} item @param {Record<string, string>} [more] */
export function linkTo(app, section, item, more) {
  const { days, from, to } = app.subject;
  return urlOf(section, { ...paramsOf(app, section, item), ...(defaultDays(section) && { days, from, to }), ...more });
}

/** query makes the parameters of every request that a page sends for its subject. @param {string} path @param {Subject} subject @returns {Names & {from?: string, to?: string}} */
export function query(path, subject) {
  const { names = ['tenant'], period } = ROUTES[path] ?? {};
  return { ...pick(subject, names), ...(period && rangeOf(subject)) };
}

/**
 * selects applies a subject to data that no request has narrowed, such as the pools of a frame. A name that the item lacks does not count.
 * @param {Subject} subject @param {Names} item
 */
export const selects = (subject, item) => PRODUCT.every((name) => !subject[name] || item[name] === undefined || subject[name] === item[name])
  && (!subject.user || item.user === undefined || sameUser(subject.user, item.user));

/**
 * bounds returns the start and the end of a subject's period in local time. Every period starts on a quarter hour,
 * because the server keeps summaries of those.
 * @param {Subject} subject @returns {[number, number]}
 */
function bounds({ days, from, to }) {
  const today = new Date(now());
  const [year, month] = [today.getFullYear(), today.getMonth()];
  const startOf = (/** @type {number} */ m) => new Date(year, m, 1).getTime();
  const quarter = month - (month % 3);
  if (days === 'dates') return [Date.parse(`${from}T00:00`), Date.parse(`${to}T24:00`)];
  if (days === 'month') return [startOf(month - 1), startOf(month)];
  if (days === 'quarter') return [startOf(quarter - 3), startOf(quarter)];
  if (days === '365') return [new Date(year - 1, month, today.getDate()).getTime(), Infinity];
  return [Math.floor((now() - Number(days) * DAY) / QUARTER_HOUR) * QUARTER_HOUR, Infinity];
}

/** rangeOf returns a subject's period as times. The end is empty if the period lasts until now. @param {Subject} subject */
export function rangeOf(subject) {
  const [from, to] = bounds(subject);
  return { from: instant(from), to: to < now() || to <= from ? instant(to) : '' }; // the server refuses an inverted range
}

/** daysOf returns the first and the last local date of a time range. @param {{from: string, to: string}} range */
export const daysOf = ({ from, to }) => [day(Date.parse(from)), day(Math.max(Date.parse(from), to ? Date.parse(to) - 1 : now()))];
