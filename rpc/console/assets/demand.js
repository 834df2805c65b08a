// The part of the overview that says who is waiting for seats and who was denied.
import { h, setText } from './dom.js';
import { DAY, instant, plural, some } from './format.js';
import { get } from './api.js';
import { now } from './clock.js';
import { grouped, multiTenant } from './pools.js';
import { linkTo } from './subject.js';
import { itemsText } from './queue.js';
import { sameUser } from './names.js';
/** @import { App } from './app.js' */

/** people keeps one spelling of each user. @param {string[]} logins */
const people = (logins) => [...new Set(logins)].filter((x, i, all) => !all.slice(0, i).some((y) => sameUser(x, y)));

const LOADED = 200;
const FAILED = 'Unknown, because the list could not be loaded';

/** @param {string} label @param {string} href */
function line(label, href) {
  const who = h('p');
  const el = h('li', { hidden: true }, h('a', { href, text: label }), who);
  /** @param {string} text */
  function set(text) {
    setText(who, text);
    el.hidden = !text;
  }
  return { el, set };
}

/** @param {App} app */
export function demand(app) {
  const waiting = line('Waiting', linkTo(app, 'queue', {}));
  const denied = line('Denied', linkTo(app, 'denials', {}, { days: '1', only: 'true' }));
  let queued = '';

  async function loadQueue() {
    const { leaving } = app;
    if (!app.may('GET /v1/queue') || app.status.omitted) return;
    const answer = await get('/v1/queue', { tenant: app.tenant, limit: LOADED, stale: app.frame.stale }, leaving).catch(() => null);
    if (!answer) {
      if (!leaving.aborted) waiting.set(FAILED);
      return;
    }
    const external = (answer.external ?? []).flatMap((q) => q.waiters.map((w) => ({ ...w, tenant: q.tenant, items: [{ feature: q.key?.feature ?? '', version: '' }] })));
    const wanted = grouped([...answer.places, ...external], (p) => itemsText(p) + (multiTenant(app.status) ? ` of tenant ${p.tenant}` : ''));
    const parts = [...wanted].map(([what, places]) => `${some(people(places.map((p) => p.user || 'a job')))} for ${what}`);
    waiting.set(some(parts, parts.length, '; '));
  }

  async function loadDenials() {
    const { leaving } = app;
    if (!app.may('GET /v1/denials') || app.isClient || app.status.omitted) return;
    const answer = await get('/v1/denials', { tenant: app.tenant, from: instant(now() - DAY), only_true: true, totals: true, page_size: 1 }, leaving).catch(() => null);
    if (!answer) {
      if (!leaving.aborted) denied.set(FAILED);
      return;
    }
    const { true_denials: count = 0, by_user: byUser = [], users = 0 } = answer.totals ?? {};
    const names = byUser.map((c) => (c.key || 'unspecified') + (c.tenant && multiTenant(app.status, byUser) ? ` of tenant ${c.tenant}` : ''));
    denied.set(count ? `${plural(count, 'true denial')} in the last 24 hours: ${some(names, users)}` : '');
  }

  const load = () => Promise.all([loadQueue(), loadDenials()]);

  function update() {
    const before = queued;
    queued = app.status.pools.map((p) => p.queued).join();
    if (before && before !== queued) loadQueue();
  }
  return { el: h('section', { class: 'card demand', 'aria-label': 'Waiting and denied' }, h('ul', { class: 'findings' }, waiting.el, denied.el)), load, update };
}
