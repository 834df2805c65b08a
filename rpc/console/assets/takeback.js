// Dialogs that revoke one lease or all leases of a user, after showing what the effect will be.
import { h, button, facts } from './dom.js';
import { number, plural, seats, some, span, when } from './format.js';
import { post } from './api.js';
import { editionOf, grouped, multiTenant, serverName, sum, versionKey } from './pools.js';
import { featureColumn, labelOf } from './pages.js';
import { Table } from './table.js';
import { confirm, modal } from './dialog.js';
/** @import { App } from './app.js' */

const LISTED = 200;
const GONE = 'The lease has ended';

/** isProtected reports whether the policy would refuse a revocation. @param {Api.ChangePreview | null | undefined} preview */
const isProtected = (preview) => preview?.impacts.some((impact) => impact.outcome === 'protected');

/**
 * The seats of a borrowed lease stay in use until the borrow period expires, even if the lease is revoked.
 * @param {Api.LeaseEntry} l
 */
const isBorrowed = (l) => ['borrowed', 'quarantined'].includes(l.state);

/** @param {Api.LeaseEntry} l */
const staysInUse = (l) => `stays in use until ${when(l.until)}, because its borrower may be offline`;

/** lingers describes a revoked lease whose seats stay in use for another linger_ms. @param {Api.LeaseEntry} l */
const lingers = (l) => `in use for another ${span(l.linger_ms ?? 0)}, as its license requires`;

/** termsOf returns the terms of the pools that a lease may belong to. @param {App} app @param {Api.LeaseEntry} l */
const termsOf = (app, l) => app.status.pools.filter((p) => versionKey(p) === versionKey(l) && editionOf(p) === editionOf(l)).map((p) => p.terms);

/** mayReclaim reports whether the user can free a borrowed seat early. @param {App} app @param {Api.LeaseEntry} l */
const mayReclaim = (app, l) => isBorrowed(l) && app.may('POST /v1/borrow/revoke') && !termsOf(app, l).some((terms) => terms?.no_borrow_reclaim);

/** outcome says when the seats of a lease become free. @param {Api.LeaseEntry} l the lease as a dry run lists it */
function outcome(l) {
  if (isBorrowed(l)) return `The seat ${staysInUse(l)}.`;
  if (l.linger_ms) return `The seat stays ${lingers(l)}.`;
  return `${l.count === 1 ? 'The seat is' : 'The seats are'} freed immediately.`;
}

/** holdersOf names the users of leases that share a seat. @param {Api.LeaseEntry[]} leases */
const holdersOf = (leases) => some([...new Set(leases.map((l) => l.user || 'the holder'))]);

/** explainExternal says where to remove a checkout that only a third-party server can end. @param {Api.LeaseEntry} l */
function explainExternal(l) {
  const dialog = modal('kill', 'This lease cannot be revoked here',
    h('p', { text: `${l.user} checked out ${l.feature} on ${serverName(l.external)}. Remove it there with that server's own lmremove or rlmremove.` }),
    h('div', { class: 'buttons' }, button('Close', () => dialog.close())));
}

/** @param {App} app @param {Api.LeaseEntry} l */
export function revokeLease(app, l) {
  if (l.external) {
    explainExternal(l);
    return;
  }
  const who = holdersOf([l]);
  const early = h('input', { type: 'checkbox', id: 'early' });
  const requeue = h('input', { type: 'checkbox', id: 'requeue' });
  const request = { lease_ids: [l.id], handles: [l.handle], tenant: l.tenant }; // the handle adds the leases that share the seats
  const route = () => (requeue.checked ? '/v1/requeue' : '/v1/kill');
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const { killed, preview } = await post(route(), { ...request, dry_run: true }, signal);
    if (!killed.length) return GONE;
    return {
      final: [early.checked && 'The seat is freed although its borrower may be offline. If the borrower still uses it, the seat is in use twice.'],
      preview,
      warnings: [!isProtected(preview) && !early.checked && outcome(killed.find((x) => x.linger_ms) ?? killed[0])],
      yes: `${requeue.checked ? 'Requeue' : 'Revoke'} from ${holdersOf(killed)}`,
    };
  }
  async function run() {
    if (early.checked) {
      const { lingering } = await post('/v1/borrow/revoke', { lease_id: l.id, tenant: l.tenant, now: true });
      return `Revoked ${l.feature} from ${who}. The seat ${lingering ? `stays ${lingers(lingering)}` : 'is free'}`;
    }
    const { killed: all } = await post(route(), request);
    const [killed] = all;
    if (!killed) return GONE;
    const done = `${requeue.checked ? 'Requeued' : 'Revoked'} ${l.feature} from ${holdersOf(all)}`;
    if (killed.linger_ms) return `${done}. The seat stays ${lingers(killed)}`;
    return isBorrowed(killed) ? `${done}. The seat ${staysInUse(killed)}` : done;
  }
  const title = `Revoke this lease${l.count === 1 ? '' : ` of ${number(l.count)} seats`}?`;
  const dialog = confirm(app, { id: 'kill', title, yes: `Revoke from ${who}`, no: 'Cancel', danger: true, load, run, inputs: [requeue, early] },
    facts({ Feature: labelOf(app.status, l), Tenant: multiTenant(app.status, [l]) && l.tenant, Seats: `${number(l.count)} (number ${seats(l.seats)})`,
      User: l.user, Host: l.host, Display: l.display, State: l.state, Since: when(l.since), Handle: String(l.handle) }),
    !isBorrowed(l) && h('label', { class: 'option' }, requeue, 'Requeue: let the program wait in the queue, and continue when it gets a seat back.'),
    mayReclaim(app, l) && h('label', { class: 'option' }, early, 'Free the seat now, for example because the computer was lost.'),
    l.user && button(`Revoke all leases of ${l.user}…`, () => {
      dialog.close();
      revokeAll(app, l);
    }, 'other'));
}

/**
 * whyInUse explains why a seat stays in use after the given number of its leases are revoked. It returns false if the
 * seat is freed.
 * @param {Api.LeaseEntry} l @param {number} taken
 */
function whyInUse(l, taken) {
  if (isBorrowed(l)) return `in use until ${when(l.until)} (borrowed)`;
  if (l.linger_ms) return lingers(l);
  return taken <= l.sharers && 'in use by other sessions';
}

/** charges groups the leases that share the same seats. @param {Api.LeaseEntry[]} leases */
function charges(leases) {
  return [...grouped(leases, (l) => (l.sharers ? `shared ${l.charge}` : l.id)).values()].map((group) => {
    const [lease] = group;
    return { lease, stays: whyInUse(group.find((l) => l.linger_ms) ?? lease, group.length), sessions: group.length, count: Math.max(...group.map((l) => l.count)) };
  });
}

/** @param {Api.LeaseEntry[]} leases */
function summary(leases) {
  const all = charges(leases);
  const kept = sum(all, (c) => (c.stays ? c.count : 0));
  return `${plural(leases.length, 'lease')}, ${plural(sum(all, (c) => c.count) - kept, 'seat')} freed immediately${kept ? `, ${number(kept)} still in use` : ''}`;
}

/** whatRemains says how to free the seats that a user keeps. @param {Api.KillResponse} response */
function whatRemains({ killed, booking_note: bookings, namesake_note: namesakes }) {
  const borrowed = killed.some(isBorrowed) && 'To free a borrowed seat early, revoke it under Leases and select "Free the seat now", if its license allows that.';
  return [borrowed, bookings, namesakes].filter(Boolean).join(' ');
}

/** effects describes what revoking all leases of a user would do. @param {App} app @param {Api.KillResponse} preview */
function effects(app, preview) {
  const { killed: listed, canceled_waits: waits } = preview;
  const remains = whatRemains(preview);
  const rows = charges(listed);
  /** @type {Table<typeof rows[0]>} */
  const table = new Table('Leases to revoke', [
    { name: 'Feature', text: (c) => c.lease.feature, detail: (c) => featureColumn(app).detail(c.lease) },
    { name: 'Host', kind: 'text', text: (c) => c.lease.host },
    { name: 'Sessions', kind: 'num', text: (c) => number(c.sessions) },
    { name: 'Seats', kind: 'num', text: (c) => number(c.count) },
    { name: 'Result', kind: 'text', text: (c) => c.stays || 'freed' },
  ]);
  table.set(rows, LISTED);
  return {
    warnings: [`${summary(listed)}.${rows.length > LISTED ? ` The first ${LISTED} are listed.` : ''}`],
    body: [listed.length > 0 && table.el],
    notes: [waits > 0 && `This also cancels ${plural(waits, 'waiting request')}.`, remains],
  };
}

/**
 * revokeAll cancels a user's waiting requests and revokes the user's leases, including any that are granted while the dialog is open.
 * It returns the dialog.
 * @param {App} app @param {{user: string, tenant: string}} holder
 * @param {string} [removal] the result of removing the user, if that has just happened
 */
export function revokeAll(app, { user, tenant }, removal = '') {
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const preview = await post('/v1/kill', { user, tenant, dry_run: true }, signal);
    if (!preview.killed.length && !preview.canceled_waits) return `${removal || `${user} no longer holds any leases.`} ${whatRemains(preview)}`.trim();
    return { preview: preview.preview, ...(!isProtected(preview.preview) && effects(app, preview)) };
  }
  async function run() {
    const done = await post('/v1/kill', { user, tenant });
    const canceled = done.canceled_waits ? `, ${plural(done.canceled_waits, 'waiting request')} canceled` : '';
    return `${removal} Revoked from ${user}: ${summary(done.killed)}${canceled}. ${whatRemains(done)}`.trim();
  }
  const title = `Revoke all leases of ${user}${multiTenant(app.status, [{ tenant }, { tenant: app.tenant || tenant }]) ? ` in tenant ${tenant}` : ''}?`;
  return confirm(app, { id: 'kill-all', title, yes: 'Revoke all', no: 'Cancel', danger: true, load, run }, removal && h('p', { text: removal }));
}
