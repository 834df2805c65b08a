// Links to the pages of features and users, and the table columns that show them.
import { joined } from './format.js';
import { editionOf, featureKey, grouped, multiTenant, poolVersion } from './pools.js';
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
 * rivalVendor returns an item's vendor if another vendor licenses a feature of the same name, and '' otherwise.
 * @param {Api.StatusResponse} status @param {Feature} item
 */
export const rivalVendor = (status, { vendor = '', ...item }) => (poolsOf(status, item).some((p) => p.vendor !== vendor) ? vendor : '');

/** urlOf returns the URL of a section, without the parameters that are empty. @param {string} section @param {Record<string, string>} params */
export function urlOf(section, params) {
  const query = new URLSearchParams(Object.entries(params).filter(([, v]) => v));
  return `#${section}${query.size ? `?${query}` : ''}`;
}

/**
 * subjectParams returns the URL parameters that select a subject in the filters of subject.js.
 * @param {Api.StatusResponse} status @param {{tenant?: string, vendor?: string, feature?: string, user?: string}} subject
 */
export const subjectParams = (status, { tenant = '', vendor = '', feature = '', user = '' }) => (
  { tenant: multiTenant(status, [{ tenant }]) ? tenant : '', vendor, feature, user });

/** @type {(user: string) => boolean} */
let mayOpenUser = () => true;

/** limitUserPages removes the links to the pages of users that the signed-in user may not read. @param {typeof mayOpenUser} may */
export function limitUserPages(may) { mayOpenUser = may; }

/** @param {string} tenant */
const unlessDefault = (tenant) => (tenant === 'default' ? '' : tenant);

/** @param {Api.StatusResponse} status @param {Feature} item @param {Record<string, string>} [period] */
export const featurePage = (status, item, period) => item.feature
  && urlOf('feature', { name: item.feature, vendor: rivalVendor(status, item), tenant: unlessDefault(item.tenant), ...period });

/** @param {{tenant: string, user: string}} item @param {Record<string, string>} [period] */
export const userPage = ({ tenant, user }, period) => (user && user !== '(expired)' && mayOpenUser(user)
  ? urlOf('user', { name: user, tenant: unlessDefault(tenant), ...period }) : '');

/**
 * qualifiers returns what follows the feature's name in the label of a pool, license entry, lease or denial.
 * @param {Api.StatusResponse} status @param {Feature & Labeled} item
 */
export const qualifiers = (status, item) => joined(poolVersion(item), editionOf(item), rivalVendor(status, item));

/** @param {Api.StatusResponse} status @param {Feature & Labeled} item */
export const labelOf = (status, item) => `${item.feature} ${qualifiers(status, item)}`.trim();

/** @param {{status: Api.StatusResponse}} app */
export const featureColumn = (app) => ({
  name: 'Feature',
  text: (/** @type {Feature} */ item) => item.feature,
  link: (/** @type {Feature} */ item) => featurePage(app.status, item),
  detail: (/** @type {Feature & Labeled} */ item) => qualifiers(app.status, item),
});

export const userColumn = { name: 'User', kind: 'name', text: (/** @type {{user: string}} */ item) => item.user, link: (/** @type {{tenant: string, user: string}} */ item) => userPage(item) };
