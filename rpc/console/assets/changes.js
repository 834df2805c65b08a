// The Changes section lists the administrative changes, and who made them.
import { card } from './dom.js';
import { instant, stamp, when } from './format.js';
import { linkTo } from './subject.js';
import { periodFields } from './subject-fields.js';
import { pager } from './pager.js';
import { Table } from './table.js';
import { Filters, choice, searchField } from './filters.js';
import { reader } from './reader.js';
import { created } from './coverage.js';
import { exportButton } from './export.js';
/** @import { App, View } from './app.js' */

const PAGE = 50;

const KINDS = {
  '': 'All kinds', license: 'Licenses', key: 'Keys', policy: 'Policies', price: 'Prices', product: 'Products', token: 'Access tokens',
  lease: 'Leases', booking: 'Bookings', note: 'Silenced alarms and notes', mirror: 'Mirrors', member: 'Members', backup: 'Backups', cluster: 'Cluster',
};

/** changesOfToken returns the URL of the changes that were made with an access token. @param {App} app @param {string} id */
export const changesOfToken = (app, id) => id && linkTo(app, 'changes', {}, { token_id: id, ...(app.subject.days !== 'dates' && { days: '365' }) });

/** @param {App} app @returns {View} */
export function changes(app) {
  const person = searchField('person', 'Name');
  const token = searchField('token_id', 'Token ID');
  const kind = choice('kind', KINDS);
  const filters = new Filters({ Person: person, Token: token, Kind: kind, ...periodFields('changes') }, () => pages.open());
  /** @type {Table<Api.RecordedChange>} */
  const table = new Table('Changes', [
    { name: 'Change', text: (c) => `${c.kind} ${c.action}`, detail: (c) => c.subject },
    { name: 'Time', text: (c) => when(c.time) },
    { name: 'Tenant', text: (c) => c.tenant || 'all', shown: () => !app.frame.who.tenant },
    { name: 'Person', kind: 'name', text: (c) => c.person },
    { name: 'Token', under: true, text: (c) => c.token_id, link: (c) => changesOfToken(app, c.token_id) },
    { name: 'Address', under: true, text: (c) => c.address },
    { name: 'Details', kind: 'text line lines', text: (c) => c.details.join('\n') },
  ]);
  const pages = pager(app, { table: table.el, param: 'before', labels: ['Newer', 'Older'], params: () => filters.params(), load: () => list.load() });

  const filter = () => ({ include_unscoped: true, person: person.value.trim(), token_id: token.value.trim(), kind: kind.value });
  const ask = (/** @type {AbortSignal} */ signal) => app.ask('/v1/changes', { ...filter(), page_size: PAGE, page_token: pages.token() }, signal);
  const csv = exportButton(app, {
    name: 'changes',
    fields: ['time', 'person', 'token_id', 'address', 'tenant', 'kind', 'action', 'subject', 'details'],
    path: '/v1/changes',
    params: () => ({ ...filter(), oldest_first: true }),
    items: (page) => page.changes.map((c) => ({ ...c, details: c.details.join('; ') })),
  });
  const list = reader(app, { call: 'GET /v1/changes', ask, draw, outside: [csv] }, table.el, pages.el);

  /** @param {Api.ChangesResponse} answer */
  function draw({ changes: found, coverage, next_page_token: next }) {
    table.set(found.toReversed());
    csv.hidden = !found.length;
    pages.set(next);
    const began = created(coverage);
    return `${found.length ? '' : 'No results.'} ${began ? `No changes were recorded before ${stamp(instant(began))}.` : ''}`.trim();
  }

  return {
    parts: [card('Changes', csv, filters.el, list.el)],
    load: list.load,
    show(params) { filters.restore(params); pages.restore(params); },
  };
}
