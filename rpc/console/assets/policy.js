// The Policy section shows the rules and groups of one tenant.
import { h, setText, button, card } from './dom.js';
import { joined, unlessZero, words } from './format.js';
import { multiTenant } from './pools.js';
import { featurePage, userPage } from './pages.js';
import { Table } from './table.js';
import { reader } from './reader.js';
import { amount, features, ofVendor, whom } from './rules.js';
import { PolicyEditor } from './policy-editor.js';
/** @import { App, View } from './app.js' */

const SHOWN = 500;

/** @param {App} app @returns {View} */
export function policy(app) {
  /** @type {Table<Api.PolicyRule>} */
  const rules = new Table('Rules', [
    { name: 'Rule', text: (r) => words(r.kind) },
    { name: 'Feature', kind: 'text', text: features, link: (r) => featurePage(app, { ...r, tenant: app.oneTenant }) },
    { name: 'Applies to', kind: 'text', text: whom, link: (r) => (r.who_type === 'user' && !/[*?]/.test(r.who) ? userPage(app, { tenant: app.oneTenant, user: r.who }) : '') },
    { name: 'Value', kind: 'text', text: amount },
  ]);
  /** @type {Table<Api.PolicyGroup>} */
  const groups = new Table('Groups', [
    { name: 'Group', text: (g) => g.name + ofVendor(g) },
    { name: 'Type', text: (g) => (g.hosts ? 'hosts' : 'users') },
    { name: 'Priority', optional: true, text: (g) => unlessZero(g.priority) },
    { name: 'Members', kind: 'text', text: (g) => g.members.join(', ') },
  ]);
  const groupCard = card('Groups', null, groups.el);
  groupCard.hidden = true;
  const whose = h('span', { class: 'muted' });
  const editor = new PolicyEditor(app);
  const ask = (/** @type {AbortSignal} */ signal) => app.ask('/v1/policy', {}, signal);
  const list = reader(app, { call: 'GET /v1/policy', ask, draw, outside: [whose, groupCard] }, rules.el);

  /** @param {Api.PolicyGetResponse} answer */
  function draw(answer) {
    const p = /** @type {Api.Policy} */ (answer.policy);
    rules.set(p.rules, SHOWN);
    groups.set(p.groups, SHOWN);
    groupCard.hidden = !p.groups.length;
    setText(whose, joined(multiTenant(app.status, [p]) && `tenant ${app.oneTenant}`, Number(p.version) && `version ${p.version}`));
    return [
      !p.rules.length && 'No rules are defined, so all users can check out all floating seats.',
      app.alarms.some((a) => a.kind === 'names_missing' && a.tenant === app.oneTenant) && 'Some named seats have no users yet. Edit the policy to name them.',
      Math.max(p.rules.length, p.groups.length) > SHOWN && `Showing the first ${SHOWN}. To see all, run: seatkeeper policy show.`,
      multiTenant(app.status, [p]) && 'Each tenant has its own policy. Select another tenant in the header.',
    ].filter(Boolean).join(' ');
  }
  return {
    parts: [editor.el, card('Rules', [whose, app.may('POST /v1/policy') && button('Edit…', () => editor.open())], list.el), groupCard],
    load: list.load,
  };
}
