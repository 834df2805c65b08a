// Links to the pages of features and users, and the table columns that show them.
import { joined } from './format.js';
import { editionOf, featureKey, grouped, poolVersion } from './pools.js';
import { foldName } from './names.js';
import { linkTo } from './subject.js';
/** @import { App } from './app.js' */
/** @import { Labeled } from './pools.js' */

/** @typedef {{tenant: string, feature: string, vendor?: string}} Feature */

/** @type {WeakMap<Api.StatusResponse, Map<string, Api.PoolStatus[]>>} */
const byFeature = new WeakMap();

/** poolsOf returns the pools of a feature, from all vendors. @param {Api.StatusResponse} status @param {Feature} item */
export function poolsOf(status, item) {
  if (!byFeature.has(status)) byFeature.set(status, grouped(status.pools, featureKey));
  return byFeature.get(status)?.get(featureKey(item)) ?? [];
}

/**
 * rivalVendor returns an item's vendor unless that vendor is the only one with pools of the feature, and '' otherwise.
 * @param {Api.StatusResponse} status @param {Feature} item
 */
export function rivalVendor(status, { vendor = '', ...item }) {
  const pools = poolsOf(status, item);
  return pools.length && pools.every((p) => p.vendor === vendor) ? '' : vendor;
}

/** mayOpenUser is false for the pages that the signed-in user may not read. @param {App} app @param {string} user */
const mayOpenUser = (app, user) => app.offers('user') && (!app.isClient || foldName(user) === foldName(app.frame.who.user));

/** @param {App} app @param {Feature & {server?: string}} item */
export const featurePage = (app, item) => item.feature && linkTo(app, 'feature', item);

/** @param {App} app @param {{tenant: string, user: string}} item */
export const userPage = (app, item) => (item.user && item.user !== '(expired)' && mayOpenUser(app, item.user) ? linkTo(app, 'user', item) : '');

/**
 * qualifiers returns what follows the feature's name in the label of a pool, license entry, lease or denial.
 * @param {Api.StatusResponse} status @param {Feature & Labeled} item
 */
export const qualifiers = (status, item) => joined(poolVersion(item), editionOf(item), rivalVendor(status, item));

/** @param {Api.StatusResponse} status @param {Feature & Labeled} item */
export const labelOf = (status, item) => `${item.feature} ${qualifiers(status, item)}`.trim();

/** @param {App} app */
export const featureColumn = (app) => ({
  name: 'Feature',
  text: (/** @type {Feature} */ item) => item.feature,
  link: (/** @type {Feature} */ item) => featurePage(app, item),
  detail: (/** @type {Feature & Labeled} */ item) => qualifiers(app.status, item),
});

/** @param {App} app */
export const userColumn = (app) => ({
  name: 'User',
  kind: 'name',
  text: (/** @type {{user: string}} */ item) => item.user,
  link: (/** @type {{tenant: string, user: string}} */ item) => userPage(app, item),
});
