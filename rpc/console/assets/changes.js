// The Changes section lists the administrative changes, and who made them.
import { h, button, card } from './dom.js';
import { instant, stamp, when } from './format.js';
import { get } from './api.js';
import { urlOf } from './pages.js';
import { Table } from './table.js';
import { Filters, choice, period, searchField } from './filters.js';
import { reader } from './reader.js';
import { created } from './coverage.js';
import { exportButton } from './export.js';
/** @import { App, View } from './app.js' */

const PAGE = 50;

const KINDS = {
  '': 'All kinds', license: 'Licenses', key: 'Keys', policy: 'Policies', price: 'Prices', product: 'Products', token: 'Access tokens',
  lease: 'Leases', booking: 'Bookings', note: 'Silenced alarms and notes', mirror: 'Mirrors', member: 'Members', backup: 'Backups', cluster: 'Cluster',
};

/** changesOfToken returns the URL of the changes that were made with an access token. @param {string} id */
export const changesOfToken = (id) => id && urlOf('changes', { token_id: id, days: '365' });

/** @param {App} app @returns {View} */
export function changes(app) {
  const person = searchField('person', 'Name');
  const token = searchField('token_id', 'Token ID');
  const kind = choice('kind', KINDS);
  const days = period(30);
  const filters = new Filters({ Person: person, Token: token, Kind: kind, ...days.fields }, () => goToPage([]));
  /** @type {Table<Api.RecordedChange>} */
  const table = new Table('Changes', [
    { name: 'Change', text: (c) => `${c.kind} ${c.action}`, detail: (c) => c.subject },
    { name: 'Time', text: (c) => when(c.time) },
    { name: 'Tenant', text: (c) => c.tenant, optional: true, shown: () => !app.frame.who.tenant },
    { name: 'Person', text: (c) => c.person },
    { name: 'Token', kind: 'mono', text: (c) => c.token_id, link: (c) => changesOfToken(c.token_id) },
    { name: 'Address', text: (c) => c.address },
    { name: 'Details', text: (c) => c.details.join('; '), under: true },
  ]);
  const newer = button('Newer', () => goToPage(pages.slice(0, -1)));
  const older = button('Older', () => goToPage([...pages, following]));
  const pager = h('div', { class: 'pager' }, newer, older);
  /** @type {string[]} the page tokens up to the current page */
  let pages = [];
  let following = '';

  const filter = () => ({ tenant: app.tenant, person: person.value.trim(), token_id: token.value.trim(), kind: kind.value, ...days.range() });
  const ask = (/** @type {AbortSignal} */ signal) => get('/v1/changes', { ...filter(), page_size: PAGE, page_token: pages.at(-1) }, signal);
  const csv = exportButton(app, {
    name: 'changes',
    fields: ['time', 'person', 'token_id', 'address', 'tenant', 'kind', 'action', 'subject', 'details'],
    filter,
    page: (asked, next, signal) => get('/v1/changes', { ...asked, oldest_first: true, page_token: next }, signal)
      .then((page) => ({ ...page, items: page.changes.map((c) => ({ ...c, details: c.details.join('; ') })) })),
  });
  const list = reader(app, { call: 'GET /v1/changes', ask, draw, outside: [csv] }, table.el, pager);

  /** @param {string[]} tokens */
  function goToPage(tokens) {
    pages = tokens;
    app.address({ ...filters.params(), before: pages.at(-1) ?? '' });
    list.load();
  }

  /** @param {Api.ChangesResponse} answer */
  function draw({ changes: found, coverage, next_page_token: next }) {
    following = next;
    table.set(found.toReversed());
    csv.hidden = !found.length;
    newer.disabled = !pages.length;
    older.disabled = !next;
    pager.hidden = newer.disabled && older.disabled;
    const began = created(coverage);
    return `${found.length ? '' : 'No results.'} ${began ? `No changes were recorded before ${stamp(instant(began))}.` : ''}`.trim();
  }

  return {
    parts: [card('Changes', csv, filters.el, list.el)],
    load: list.load,
    show(params) { filters.restore(params); pages = params.getAll('before'); },
  };
}
