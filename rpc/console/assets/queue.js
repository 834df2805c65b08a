// The Queue section shows the wait queue and the seats booked for jobs.
import { h, card, facts, warning } from './dom.js';
import { UNKNOWN, joined, number, span, unlessZero, when } from './format.js';
import { Problem, call, get, post } from './api.js';
import { multiTenant, serverName, tenantColumn } from './pools.js';
import { featurePage, rivalVendor, userColumn } from './pages.js';
import { Table, actionColumn } from './table.js';
import { reader } from './reader.js';
import { confirm } from './dialog.js';
import { selects } from './subject.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */

const MAX_ROWS = 200; // per list; nobody reads more rows than this

/** @typedef {{feature: string, version: string, count?: number, variant?: string, accept?: Api.Accept | null}} Item */

/** @param {Item} item */
function itemText({ feature, version, count = 1, variant, accept }) {
  return `${count > 1 ? `${count} × ` : ''}${feature} ${joined(version, variant || accept?.variant)}`.trim();
}

/** @param {{items: Item[]}} asked */
export const itemsText = (asked) => asked.items.map(itemText).join(', ');

/** vendorOf returns the only vendor that an item accepts, or ''. The ID of a key begins with its vendor's name. @param {Item} item */
function vendorOf({ accept }) {
  const [only = '', other] = new Set(accept?.vendors.map((key) => key.split('+')[0]));
  return other ? '' : only;
}

/** itemsColumn shows the features of a request, each with a link to its page. @param {App} app */
const itemsColumn = (app) => ({
  name: 'Feature',
  make() {
    const el = h('span');
    /** @param {{tenant: string, items: Item[]}} asked */
    function update({ tenant, items: list }) {
      const next = h('span', null, list.flatMap((x, i) => {
        const product = { tenant, vendor: vendorOf(x), feature: x.feature };
        return [i ? ', ' : '', h('a', { text: joined(itemText(x), rivalVendor(app.status, product)), href: featurePage(app, product) })];
      }));
      if (!next.isEqualNode(el)) el.replaceChildren(...next.childNodes);
    }
    return { el, update };
  },
});

/** @param {Api.Booking} b */
const taken = (b) => b.items.map((x) => `${x.used} of ${x.count}${x.requeued ? ` (${x.requeued} requeued)` : ''}`).join(', ');

/** @typedef {Api.QueuePlace & {server?: string}} Waiter */

/** externalWaiters converts the queue of a third-party server to rows of the queue table. @param {Api.ExternalQueue} queued */
function externalWaiters({ tenant, mirror, key, waiters: list }) {
  const server = serverName({ mirror, server: key?.server ?? '' });
  return list.map(({ user, host, version, count }, i) => /** @type {Waiter} */ ({
    ticket: JSON.stringify([tenant, mirror, key, i]), tenant, server, user, host, position: i + 1, priority: 0, books: '', booking: '',
    items: [{ feature: key?.feature ?? '', version, count, accept: { vendors: [key?.vendor ?? ''] } }],
  }));
}

/** waiters lists the requests in the queue. @param {App} app */
export function waiters(app) {
  /** @type {Table<Waiter>} */
  const table = new Table('Queue', [
    /** @type {Column<Waiter>} */ (itemsColumn(app)),
    tenantColumn(app),
    { name: 'Position', text: (p) => number(p.position) },
    userColumn(app),
    { name: 'Host', kind: 'name', text: (p) => p.host },
    { name: 'Server', under: true, optional: true, text: (p) => p.server ?? '' },
    { name: 'Job', under: true, optional: true, text: (p) => p.label || p.books || p.booking },
    { name: 'Priority', under: true, optional: true, text: (p) => unlessZero(p.priority) },
    { name: 'Since', text: (p) => (p.server ? UNKNOWN : when(p.since)) },
    { name: 'Times out in', text: (p) => (p.books || p.server ? '' : span(p.remaining_ms)) }, // only the scheduler knows a booking's timeout
    actionColumn('Cancel…', { shown: () => app.may('DELETE /v1/bookings') || app.may('POST /v1/queue/cancel'),
      offered: (p) => !p.server && app.may(p.books ? 'DELETE /v1/bookings' : 'POST /v1/queue/cancel'),
      label: (p) => (p.books ? `Cancel booking ${p.books}` : `Cancel the request of ${p.user} for ${itemsText(p)}`),
      run: (p) => (p.books ? cancelWaiting : cancelRequest)(app, p) }),
  ], { key: (p) => p.ticket });
  /** @param {Api.QueueListResponse} answer */
  function draw(answer) {
    const places = [...answer.places, ...(answer.external ?? []).flatMap(externalWaiters).filter((w) => selects(app.subject, w))];
    table.set(places, MAX_ROWS);
    if (answer.next_page_token || places.length > MAX_ROWS) return 'More requests are queued. To see all, run: seatkeeper queue';
    if (app.onlyOwn) return places.length ? 'Only your own requests are shown.' : 'You have no request in the queue.';
    if (places.length) return '';
    return app.subject.feature || app.subject.user ? 'No requests are waiting.' : 'The queue is empty.';
  }
  /** @param {AbortSignal} signal */
  async function ask(signal) {
    const params = { include_drawn: true, limit: MAX_ROWS, stale: app.frame.stale };
    const answer = await app.ask('/v1/queue', params, signal);
    if (!app.subject.user || app.onlyOwn || !app.status.pools.some((p) => p.external)) return answer;
    // Only the listing of all users has the queues of third-party servers.
    return { ...answer, external: (await app.ask('/v1/queue', { ...params, user: '', limit: 0 }, signal)).external };
  }
  return reader(app, { call: 'GET /v1/queue', ask, draw }, table.el);
}

/**
 * @param {App} app @param {{id: string, tenant: string, user: string}} b
 * @param {Record<string, string>} seats @param {string} effect
 */
function cancel(app, b, seats, effect) {
  async function run() {
    await call('DELETE', `/v1/bookings/${encodeURIComponent(b.id)}`, { tenant: b.tenant })
      .catch((err) => { if (!(err instanceof Problem && err.reason === 'booking_unknown')) throw err; });
    return `Canceled booking ${b.id}`;
  }
  confirm(app, { id: 'cancel', title: 'Cancel this booking?', yes: 'Cancel booking', no: 'Keep booking', danger: true, run },
    facts({ Job: b.id, Tenant: multiTenant(app.status, [b]) && b.tenant, ...seats, User: b.user }),
    warning(effect));
}

/** @param {App} app @param {Api.Booking} b */
function cancelBooked(app, b) {
  cancel(app, b, { Booked: itemsText(b), 'Checked out': taken(b) }, 'Booked seats that the job has not checked out are released immediately. The job keeps the seats it has already checked out.');
}

/** @param {App} app @param {Api.QueuePlace} p */
function cancelWaiting(app, p) {
  cancel(app, { ...p, id: p.books }, { 'Waiting for': itemsText(p) }, 'The job loses its place in the queue. Its scheduler may request the booking again.');
}

/** @param {App} app @param {Api.QueuePlace} p */
function cancelRequest(app, p) {
  async function run() {
    // Handles are reused, so the request must still be the one that the dialog shows.
    const { places, next_page_token: more } = await get('/v1/queue', { tenant: p.tenant, user: p.user, feature: p.items[0].feature });
    if (!more && !places.some((x) => x.ticket === p.ticket)) return 'The request is no longer waiting';
    await post('/v1/queue/cancel', { tenant: p.tenant, handle: p.handle });
    return `Canceled the request of ${p.user} for ${itemsText(p)}`;
  }
  confirm(app, { id: 'cancel', title: 'Cancel this request?', yes: 'Cancel request', no: 'Keep waiting', danger: true, run },
    facts({ 'Waiting for': itemsText(p), Tenant: multiTenant(app.status, [p]) && p.tenant, User: p.user, Host: p.host, Since: when(p.since) }),
    warning('The request loses its place in the queue.'));
}

/** @param {App} app */
export function bookings(app) {
  /** @type {Table<Api.Booking>} */
  const table = new Table('Bookings', [
    /** @type {Column<Api.Booking>} */ (itemsColumn(app)),
    tenantColumn(app),
    { name: 'Job', kind: 'name', text: (b) => b.label || b.id },
    { name: 'Checked out', text: taken },
    { ...userColumn(app), optional: true },
    { name: 'Host', kind: 'name', optional: true, text: (b) => b.host || b.job?.host || '' },
    { name: 'Project', kind: 'name', optional: true, text: (b) => b.project || b.job?.project || '' },
    { name: 'Booked by', kind: 'name', optional: true, text: (b) => b.by },
    { name: 'Since', text: (b) => when(b.since) },
    { name: 'Expires in', text: (b) => span(Number(b.remaining_ms)) },
    actionColumn('Cancel…', { shown: () => app.may('DELETE /v1/bookings'), label: (b) => `Cancel booking ${b.id}`, run: (b) => cancelBooked(app, b) }),
  ], { key: (b) => `${b.tenant}/${b.id}` });
  /** @param {Api.BookingListResponse} answer */
  function draw(answer) {
    table.set(answer.bookings.map((b) => ({ ...b, user: b.user || b.job?.user || '' })));
    return answer.bookings.length ? answer.next_page_token && 'There are more bookings. To see all, run: seatkeeper booking list' : 'No bookings.';
  }
  const ask = (/** @type {AbortSignal} */ signal) => app.ask('/v1/bookings', { limit: MAX_ROWS, stale: app.frame.stale }, signal);
  return reader(app, { call: 'GET /v1/bookings', ask, draw }, table.el);
}

/** @param {App} app @returns {View} */
export function queue(app) {
  const [waiting, booked] = [waiters(app), bookings(app)];
  return { parts: [card('Queue', null, waiting.el), card('Bookings', null, booked.el)], load() { waiting.load(); booked.load(); } };
}
