// Whether what is shown is what is, and if not, since when: the word in the header and the banner.
import { h, byId, say, mark } from './dom.js';
import { nodeName, minute, span } from './format.js';
import { now } from './clock.js';
import { token } from './api.js';
/** @import { Frame, State } from './stream.js' */

const WORDS = { opening: 'Connecting', live: 'Live', paused: 'Paused', lost: 'Reconnecting' };

/** pageOf is the dashboard of another node; addresses come from the members themselves. @param {string} address */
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
  leaderless = 0; // since when no leader answers, as far as this page saw

  constructor() {
    setInterval(() => this.drawAge(), 1000);
  }

  /** @param {State} state @param {Frame | undefined} frame @param {string} [why] the node's own words for being lost */
  set(state, frame, why) {
    this.state = state;
    if (state === 'live') this.heard = now();
    const leaderless = state === 'live' && Boolean(frame?.stale);
    this.leaderless = frame?.stale ? this.leaderless || now() : 0;
    const wrong = state === 'lost' || leaderless;
    say(byId('link'), leaderless ? 'No leader' : WORDS[state]);
    mark(byId('link'), 'data-level', wrong ? 'bad' : state === 'live' && 'ok');
    mark(byId('main'), 'data-old', wrong || state !== 'live');
    byId('banner').hidden = !wrong;
    if (state === 'lost') this.drawLost(frame, why);
    if (leaderless) {
      say(byId('news'), `No leader has answered since ${minute(this.leaderless)}. What is shown is this node’s own state and may be old; `
        + 'no seat can be taken until a majority of nodes is back.');
    }
    this.drawAge();
  }

  /** @param {Frame | undefined} frame @param {string} [why] */
  drawLost(frame, why) {
    const others = (frame?.status.nodes ?? []).filter((n) => n.address && n.address !== location.host && n.role !== 'unreachable');
    const news = h('span', null, why ? `${location.host}: ${why}.` : `${location.host} does not answer.`,
      frame && ` What is shown is as it was at ${minute(this.heard)}.`, ' The page keeps trying.',
      others.length > 0 && ` Other nodes${token.get() ? ' (sign in there anew)' : ''}: `,
      others.flatMap((n, i) => [i > 0 && ', ', h('a', { href: pageOf(n.address) || null, text: nodeName(n.id) })]));
    if (byId('news').textContent !== news.textContent) byId('news').replaceChildren(news); // an alert is read out at each change
  }

  // drawAge counts on; it is not read out.
  drawAge() {
    const since = this.state === 'lost' ? this.heard : this.leaderless;
    say(byId('age'), since ? `for ${span(now() - since)}` : '');
  }
}
