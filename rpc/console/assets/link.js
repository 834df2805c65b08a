// The connection indicator in the header, and the banner that shows since when the data has been stale.
import { h, byId, setText, setAttr } from './dom.js';
import { nodeName, minute, span } from './format.js';
import { now } from './clock.js';
import { token } from './api.js';
import { isRetired } from './pools.js';
/** @import { Frame, State } from './stream.js' */

const WORDS = { opening: 'Connecting', live: 'Live', paused: 'Paused', lost: 'Reconnecting' };

/**
 * pageOf returns the dashboard URL of another node. Members report their own addresses, so it returns '' for a
 * malformed one.
 * @param {string} address
 */
export function pageOf(address) {
  try {
    const url = new URL(`${location.protocol}//${address}/ui/`);
    return url.host === address ? url.href + location.search + location.hash : '';
  } catch { return ''; }
}

export class Link {
  /** @type {State} */
  state = 'opening';
  heard = 0; // when the node last sent anything
  leaderless = 0; // when this page first saw the cluster without a leader; 0 if there is one
  outages = 0; // how often the connection has been lost

  constructor() {
    setInterval(() => this.drawAge(), 1000);
  }

  /** @param {State} state @param {Frame | undefined} frame @param {string} [why] the node's error message, if it sent one */
  set(state, frame, why) {
    if (state === 'lost' && this.state !== 'lost') this.outages++;
    this.state = state;
    if (state === 'live') this.heard = now();
    const leaderless = state === 'live' && Boolean(frame?.stale);
    this.leaderless = frame?.stale ? this.leaderless || now() : 0;
    const wrong = state === 'lost' || leaderless;
    const retired = frame && isRetired(frame.status);
    const problem = retired ? 'Retired' : 'No leader';
    setText(byId('link'), leaderless ? problem : WORDS[state]);
    setAttr(byId('link'), 'data-level', wrong ? 'bad' : state === 'live' && 'ok');
    setAttr(byId('main'), 'data-old', wrong || state !== 'live');
    byId('banner').hidden = !wrong;
    if (state === 'lost') this.drawLost(frame, why);
    if (leaderless && retired) {
      setText(byId('news'), 'This node has been retired, so this page shows an outdated state. Open the dashboard of another node.');
    } else if (leaderless) {
      setText(byId('news'), `The cluster has had no leader since ${minute(this.leaderless)}. This page shows this node’s local state, which may be stale. `
        + 'Checkouts will fail until quorum is restored.');
    }
    this.drawAge();
  }

  /** @param {Frame | undefined} frame @param {string} [why] */
  drawLost(frame, why) {
    const others = (frame?.status.nodes ?? []).filter((n) => n.address && n.address !== location.host && n.role !== 'unreachable');
    const news = h('span', null, why ? `${location.host}: ${why}.` : `${location.host} is unreachable.`,
      frame && ` Last updated at ${minute(this.heard)}.`, ' Retrying automatically.',
      others.length > 0 && ` Other nodes${token.get() ? ' (you will need to sign in again)' : ''}: `,
      others.flatMap((n, i) => [i > 0 && ', ', h('a', { href: pageOf(n.address) || null, text: nodeName(n.id) })]));
    if (byId('news').textContent !== news.textContent) byId('news').replaceChildren(news); // screen readers announce every change to an alert
  }

  // drawAge updates the outage timer, which is hidden from screen readers.
  drawAge() {
    const since = this.state === 'lost' ? this.heard : this.leaderless;
    setText(byId('age'), since ? `for ${span(now() - since)}` : '');
  }
}
