// The stream of status frames. It is read with fetch, because EventSource cannot send an Authorization header.
import { Problem, headers, toProblem, status } from './api.js';
import { setClock } from './clock.js';

/**
 * @typedef {object} Frame as in events.go
 * @property {boolean} stale
 * @property {Api.StatusResponse} status
 * @property {Api.StatusPeersResponse} [peers]
 * @property {Api.WhoAmIResponse} who
 * @property {Api.Call[]} calls
 * @property {{node: string, version: string}} [self]
 * @property {number} [pause_ms]
 */
/** @typedef {'opening' | 'live' | 'paused' | 'lost'} State */

const SILENCE = 3500; // the connection counts as lost after this long without data; a node sends something every second
const TICK = 500;
const OPENING = 12_000; // timeout for the first frame, which is slow if the node has no leader
const PAUSE = 700; // the delay before reconnecting, which grows with each failure
const LONGEST_PAUSE = 4000;
const CONNECTIONS = 6; // the number of HTTP/1.1 connections that a browser opens to one host
const STREAMS = 3; // how many of those connections may carry streams; additional windows poll instead
const POLL = 1000;
const PROBE = 1000;

// After the computer wakes from sleep, the browser's idle connections are dead, and each would cost one failed retry.
// Sending a request with a short timeout on all of them at once closes them together.
const closeDeadConnections = () => Promise.allSettled(Array.from({ length: CONNECTIONS },
  () => fetch('icon.svg', { method: 'HEAD', cache: 'no-store', credentials: 'omit', signal: AbortSignal.timeout(PROBE) })));

// Windows counts the visible dashboard windows for this node that were opened before this one.
class Windows {
  channel = new BroadcastChannel('seatkeeper-windows');
  /** @type {Map<number, number>} when each window last announced itself, keyed by its start time */
  older = new Map();

  constructor() {
    this.channel.addEventListener('message', ({ data }) => { if (data < performance.timeOrigin) this.older.set(data, Date.now()); });
  }

  announce() { this.channel.postMessage(performance.timeOrigin); }

  crowded() {
    for (const [start, heard] of this.older) if (Date.now() - heard > SILENCE) this.older.delete(start);
    const [page] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType('navigation'));
    return this.older.size >= STREAMS && !/^h[23]/.test(page?.nextHopProtocol);
  }
}

export class Stream {
  windows = new Windows();
  running = new AbortController();
  ended = false;
  paused = false;
  heard = 0; // wall-clock time of the last data, so that a sleep counts as silence; 0 unless a response is being read
  pause = POLL; // the delay between two polls
  failures = 0;

  /**
   * @param {string} tenant
   * @param {{frame(frame: Frame): void, state(state: State, why?: Problem): void, refused(why: Problem): void}} on
   */
  constructor(tenant, on) {
    this.tenant = tenant;
    this.on = on;
  }

  start() {
    document.addEventListener('visibilitychange', () => this.open('opening'));
    window.addEventListener('online', () => this.open('opening', true));
    setInterval(() => {
      if (document.hidden || this.ended) return;
      this.windows.announce();
      if (this.heard && Date.now() - this.heard > SILENCE) this.open('lost', true);
    }, TICK);
    this.open('opening');
  }

  stop() {
    this.ended = true;
    this.running.abort();
  }

  /** open reads the stream until open is called again. A hidden page does not hold a connection. @param {State} state */
  async open(state, suspect = this.paused) {
    if (this.ended) return;
    this.running.abort();
    this.running = new AbortController();
    const { signal } = this.running;
    this.heard = 0;
    this.paused = document.hidden;
    this.on.state(this.paused ? 'paused' : state);
    if (this.paused) return;
    if (suspect) await closeDeadConnections();
    while (!signal.aborted) {
      const pause = await this.read(signal).then(() => this.pause, (err) => (signal.aborted ? 0 : this.failed(err)));
      await new Promise((resolve) => { setTimeout(resolve, pause); });
    }
  }

  /** failed reports a connection error and returns the delay before the next attempt. @param {unknown} err */
  failed(err) {
    const why = err instanceof Problem ? err : undefined;
    this.heard = 0;
    if (why && why.status < 500 && why.status !== 429) {
      this.stop();
      this.on.refused(why);
    } else this.on.state('lost', why);
    return Math.min(PAUSE * ++this.failures, LONGEST_PAUSE);
  }

  /**
   * read returns when the node ends the response, as it does after one frame if it has no stream left, or when this
   * page gives up its connection for other windows. It throws if the connection is lost.
   * @param {AbortSignal} stopped
   */
  async read(stopped) {
    const once = this.windows.crowded();
    const over = new AbortController();
    const opening = setTimeout(() => over.abort(), OPENING);
    try {
      const resp = await fetch(`events?${new URLSearchParams({ tenant: this.tenant, once: String(once) })}`,
        { headers: headers({ Accept: 'text/event-stream' }), cache: 'no-store', credentials: 'omit', signal: AbortSignal.any([stopped, over.signal]) });
      if (status(resp) >= 400 || !resp.body) throw await toProblem(resp);
      if (!resp.headers.get('Content-Type')?.startsWith('text/event-stream')) throw new Error('the response is not from a node');
      clearTimeout(opening);
      this.heard = Date.now();
      setClock(resp.headers.get('Date'));
      const chunks = resp.body.pipeThrough(new TextDecoderStream()).getReader();
      let rest = '';
      for (let chunk = await chunks.read(); !chunk.done; chunk = await chunks.read()) {
        const events = (rest + chunk.value).split('\n\n');
        rest = events.pop() ?? '';
        for (const event of events) this.take(event);
        this.heard = Date.now();
        if (!once && this.windows.crowded()) break;
      }
      this.heard = 0;
    } finally {
      clearTimeout(opening);
      over.abort();
    }
  }

  /** @param {string} event */
  take(event) {
    const [, data] = event.split('\ndata: ');
    try {
      if (data) {
        const frame = JSON.parse(data);
        this.pause = frame.pause_ms ?? POLL;
        this.on.frame(frame);
      }
    } catch (err) { reportError(err); } // this is a bug in the page, not a connection failure
    this.failures = 0;
    this.on.state('live');
  }
}
