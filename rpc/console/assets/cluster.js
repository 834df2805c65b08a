// The Cluster section shows each member's own status, and its health according to gossip.
import { h, setText, Rows, card } from './dom.js';
import { number, nodeName } from './format.js';
import { Table } from './table.js';
import { pageOf } from './link.js';
/** @import { App, View } from './app.js' */
/** @import { Column } from './table.js' */

/** @param {App} app @returns {Column<Api.NodeStatus>[]} */
function columns(app) {
  const peer = (/** @type {Api.NodeStatus} */ n) => app.frame.peers?.peers.find((p) => p.id === n.id);
  const away = (/** @type {Api.NodeStatus} */ n) => n.role === 'unreachable';
  const newest = () => Math.max(...app.status.nodes.map((n) => Number(n.applied_index)));
  return [
    { name: 'Node', text: (n) => peer(n)?.name || nodeName(n.id), hint: (n) => n.id, detail: (n) => (app.frame.self?.node === n.id ? 'serves this page' : '') },
    { name: 'Role', text: (n) => n.role, level: (n) => (away(n) ? 'bad' : n.role === 'leader' && 'ok') },
    { name: 'Gossip', text: (n) => peer(n)?.health ?? '', level: (n) => peer(n)?.health === 'failed' && 'bad' },
    { name: 'Voter', shown: (nodes) => nodes.every(peer), text: (n) => (peer(n)?.voter ? 'yes' : 'no') },
    { name: 'Applied index', kind: 'num', text: (n) => (away(n) ? '' : number(n.applied_index)) },
    { name: 'Lag', kind: 'num', text: (n) => (away(n) ? '' : number(newest() - Number(n.applied_index))) },
    { name: 'State hash', kind: 'mono', text: (n) => n.state_hash.slice(0, 12) },
    { name: 'Version', kind: 'name', text: (n) => n.version },
    { name: 'API', kind: 'mono', text: (n) => n.address, link: (n) => pageOf(n.address) },
    { name: 'Raft', kind: 'mono', text: (n) => peer(n)?.address ?? '' },
  ];
}

/** @param {App} app @returns {View} */
export function cluster(app) {
  const members = new Table('Members', columns(app), { key: (n) => n.id });
  const figures = h('dl', { class: 'facts' });
  const facts = new Rows(figures, (/** @type {[string, string]} */ [name]) => name, ([name]) => {
    const dd = h('dd');
    return { el: h('div', null, h('dt', { text: name }), dd), update: ([, text]) => setText(dd, text) };
  });
  return {
    parts: [card('Members', null, members.el), card('Cluster', null, figures)],
    update() {
      const st = app.status;
      members.set(st.nodes);
      facts.set(Object.entries({
        Cluster: st.cluster_id,
        Leader: (!app.frame.stale && st.leader) || 'none',
        Epoch: number(st.epoch),
        Term: number(st.term),
        'Raft index': number(st.raft_index),
        Sessions: st.vendor ? '–' : number(st.sessions),
        Leases: number(st.leases),
        'License clock': st.calendar.replace(/T(\d\d:\d\d).*Z$/, ' $1 UTC') || '–',
      }));
    },
  };
}
