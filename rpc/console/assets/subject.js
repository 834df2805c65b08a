// The filters that select a tenant, vendor, feature and user. They match exactly, so a link can carry its whole subject in them.
import { get } from './api.js';
import { multiTenant } from './pools.js';
import { choice, offerVendors, searchField, setOptions, showField } from './filters.js';
import { REPORTS, followed } from './follow.js';
/** @import { App } from './app.js' */
/** @typedef {{tenant: string, vendor: string, feature: string}} Product */

const RECORDED = 1000; // the most features that a menu takes from the history, because clients can ask for any name

/** @param {App} app @param {() => void} [offered] is called when the features to choose from may have changed */
export function subjectFields(app, offered) {
  const tenant = choice('tenant', { '': 'All tenants' });
  const vendor = choice('vendor', { '': 'All vendors' });
  const feature = choice('feature', { '': 'All features' });
  const user = searchField('user', 'Exact name');
  /** @type {Product[]} */
  let recorded = [];

  /** @returns {Product[]} */
  const products = () => [...app.status.pools, ...recorded];

  function update() {
    const all = products();
    setOptions(tenant, all.map((p) => p.tenant));
    showField(tenant, multiTenant(app.status, recorded) || Boolean(tenant.value));
    offerVendors(vendor, all);
    setOptions(feature, all.map((p) => p.feature));
    showField(user, !(app.onlyOwn || app.onlyTotals) || Boolean(user.value));
    offered?.();
  }

  // recall adds the features that only the history has, such as those of a debug log. Until it succeeds, the menus have the pools.
  async function recall() {
    if (!app.may('GET /v1/usage/sums')) return true;
    const answer = await get('/v1/usage/sums', { tenant: app.tenant, by: 'feature' }, app.leaving).catch(() => null);
    if (!answer) return false;

    recorded = answer.sums.toSorted((a, b) => b.checkouts - a.checkouts).slice(0, RECORDED);
    update();
    return true;
  }

  return {
    fields: { Tenant: tenant, Vendor: vendor, Feature: feature, User: user },
    filter: () => ({ tenant: tenant.value || app.tenant, vendor: vendor.value, feature: feature.value, user: user.value.trim() }),
    chosen: () => [tenant, vendor, feature, user].some((field) => field.value),
    products,
    update,
    recall: followed(feature, 4 * REPORTS, recall),
  };
}
