// The filters that choose the parts of a page's subject. Names match exactly, so a link can carry its whole subject in them.
import { h } from './dom.js';
import { get } from './api.js';
import { multiTenant } from './pools.js';
import { choice, offerVendors, searchField, setOptions, showField } from './filters.js';
import { REPORTS, followed } from './follow.js';
import { PERIODS, defaultDays, linkTo } from './subject.js';
import { tenantPage } from './tenants.js';
/** @import { App } from './app.js' */
/** @typedef {{tenant: string, vendor: string, feature: string}} Product */

const RECORDED = 1000; // the most features that a menu takes from the history, because clients can ask for any name

/** periodFields select one of PERIODS or a range of local dates. @param {string} section */
export function periodFields(section) {
  const [first, last] = ['from', 'to'].map((id) => h('input', { type: 'date', id, max: '9999-12-31' }));
  return { Period: choice('days', PERIODS, defaultDays(section)), From: first, To: last };
}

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
    showField(tenant, multiTenant(app.status, recorded) || ![app.oneTenant, ''].includes(tenant.value));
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
    chosen: () => [tenant, vendor, feature, user].some((field) => field.value),
    products,
    update,
    recall: followed(feature, 4 * REPORTS, recall),
  };
}

/**
 * leftOut says what a page omits because of the parts of its subject that have no filter on the page, with a link that removes each.
 * @param {App} app @param {string} section
 */
export function leftOut(app, section) {
  const { subject } = app;
  const note = (/** @type {string} */ text, /** @type {string} */ all, /** @type {string} */ href) => h('span', null, `${text} `, h('a', { text: `Show all ${all}`, href }));
  if (section === 'feature') {
    return [
      subject.vendor && note('Other vendors are left out.', 'vendors', linkTo(app, section, { ...subject, vendor: '', server: '' })),
      subject.server && note('Other servers are left out of Usage and of the plan.', 'servers', linkTo(app, section, { ...subject, server: '' })),
    ];
  }
  const ofOneTenant = ['policy', 'cluster'].includes(section) || (section === 'user' && subject.user);
  return [app.tenant && !app.frame.who.tenant && !ofOneTenant && note('Other tenants are left out.', 'tenants', tenantPage('', app.hashForAnyTenant))];
}
