// The page: one stream of frames, one section at a time, chosen by the part after #.
import { h, byId, say, mark, report, READING } from './dom.js';
import { day, joined, minute, nodeName, zone } from './format.js';
import { Problem, get, token } from './api.js';
import { now } from './clock.js';
import { Stream } from './stream.js';
import { Link } from './link.js';
import { History } from './history.js';
import { Notes } from './notes.js';
import { judge } from './verdict.js';
import { offer } from './filters.js';
import { closeDialogs } from './dialog.js';
import { copyRows } from './table.js';
import { overview } from './overview.js';
import { leases } from './leases.js';
import { queue } from './queue.js';
import { denials } from './denials.js';
import { usage } from './usage.js';
import { licences } from './licences.js';
import { policy } from './policy.js';
import { cluster } from './cluster.js';
import { tokens } from './tokens.js';
import { signIn, signOut } from './signin.js';
/** @import { Frame, State } from './stream.js' */

/**
 * A View is a section. None is made before the first frame.
 * @typedef {object} View
 * @property {HTMLElement[]} parts
 * @property {(params: URLSearchParams) => void} [show] takes over what the address says
 * @property {() => void} [update] draws the newest frame
 * @property {() => unknown} [load] reads what is not in a frame
 * @property {number} [every] milliseconds between two loads; without it, only on demand
 */

/** @type {Record<string, {title: string, make(app: App): View}>} */
const SECTIONS = {
  overview: { title: 'Overview', make: overview },
  allocations: { title: 'Allocations', make: leases },
  waiting: { title: 'Queue', make: queue },
  denials: { title: 'Denials', make: denials },
  usage: { title: 'Usage', make: usage },
  licences: { title: 'Licences', make: licences },
  policy: { title: 'Policy', make: policy },
  cluster: { title: 'Cluster', make: cluster },
  tokens: { title: 'Tokens', make: tokens },
};

export class App {
  /** @type {Frame | undefined} */
  #frame;
  /** @type {Record<string, View>} */
  #views = {};
  /** @type {View | undefined} */
  #view;
  #section = 'overview';
  #timer = 0;
  #links = Object.fromEntries(Object.entries(SECTIONS).map(([name, { title }]) => [name, h('a', { href: `#${name}`, text: title })]));
  #door = signIn((value) => { token.set(value); location.reload(); });
  #tenants = /** @type {HTMLSelectElement} */ (byId('tenants'));

  // The tenant chosen in the header; empty: all that the viewer may see.
  tenant = new URLSearchParams(location.search).get('tenant') ?? '';
  link = new Link();
  past = new History();
  /** @type {Notes} */
  notes = new Notes(this);
  /** @type {import('./verdict.js').Finding[]} */
  findings = [];
  #stream = new Stream(this.tenant, {
    frame: (frame) => this.#take(frame),
    state: (state, why) => this.#setState(state, why),
    refused: (why) => ([401, 403].includes(why.status) ? this.#signIn(why) : this.#fail(why)),
  });

  start() {
    byId('nav').append(...Object.values(this.#links));
    this.#links.tokens.hidden = true;
    byId('main').append(h('p', { class: 'empty', text: READING }));
    document.body.append(this.#door.el);
    window.addEventListener('hashchange', () => this.#route());
    document.addEventListener('keydown', (e) => this.#key(e));
    document.addEventListener('copy', copyRows);
    byId('skip').addEventListener('click', (e) => { e.preventDefault(); byId('main').focus(); });
    byId('dismiss').addEventListener('click', () => { report(''); byId('main').focus({ preventScroll: true }); });
    byId('leave').addEventListener('click', signOut);
    byId('leave').hidden = !token.get();
    this.#tenants.addEventListener('change', () => this.#chooseTenant(this.#tenants.value));
    new ResizeObserver(() => this.#fitHeader()).observe(byId('masthead'));
    this.#stream.start();
  }

  get frame() {
    if (!this.#frame) throw new Error('there is no frame yet');
    return this.#frame;
  }

  get status() { return this.frame.status; }

  // oneTenant is the tenant of what only one can have, such as a policy.
  get oneTenant() { return this.tenant || this.frame.who.tenant || 'default'; }

  /** may reports whether the viewer's role allows a call. @param {Api.Call} call */
  may(call) { return this.frame.calls.includes(call); }

  /** notFor says why something is not shown to this viewer. @param {string} what */
  notFor(what) {
    const { role } = this.frame.who;
    const better = this.may('GET /v1/leases') || this.#section === 'tokens' ? 'admin for all tenants' : 'viewer or operator';
    return `A token of the role ${role} may not see ${what}; sign in with one of the role ${better}.`;
  }

  /** explain words a failed call, and asks for another token if this one has ended. @param {unknown} err */
  explain(err) {
    if (!(err instanceof Problem)) throw err;
    if (err.status === 401) this.#signIn(err);
    return err.message;
  }

  refresh() { this.#view?.load?.(); }

  redraw() {
    this.#view?.update?.();
    const wrong = this.findings.filter((f) => f.level !== 'note' && !this.notes.of(f)).length;
    const count = wrong ? `(${wrong}) ` : '';
    const prefix = { live: count, opening: count, paused: '', lost: 'No answer: ' }[this.link.state];
    say(byId('title'), `${prefix}${SECTIONS[this.#section].title} · Seatkeeper`);
  }

  /**
   * address keeps what a section shows, for a reload, a link and the menu.
   * @param {Record<string, string>} params @param {boolean} [step] Back is to return to what was shown before
   */
  address(params, step) {
    const query = new URLSearchParams(Object.entries(params).filter(([, v]) => v));
    const to = `#${this.#section}${query.size ? `?${query}` : ''}`;
    history[step ? 'pushState' : 'replaceState'](null, '', to);
    this.#links[this.#section].href = to;
  }

  /** @param {Frame} frame */
  #take(frame) {
    const first = !this.#frame;
    const resumed = this.link.state !== 'live';
    const licensed = this.#frame?.status.pools.length !== frame.status.pools.length;
    this.#frame = frame;
    this.link.heard = now();
    if (resumed) this.past.resume();
    this.past.add(frame.status.pools);
    this.findings = judge(frame);
    if (first) this.#route();
    else this.redraw();
    if (resumed || licensed) this.#offerTenants();
    if (!resumed) return;
    if (!first && this.#view?.every) this.refresh();
    this.#links.tokens.hidden = !this.may('GET /v1/tokens');
    this.notes.load();
  }

  /** @param {State} state @param {Problem} [why] */
  #setState(state, why) {
    const changed = state !== this.link.state;
    this.link.set(state, this.#frame, why?.message);
    if (changed) this.redraw();
    if (!this.#frame) return;
    const { self, who, status } = this.#frame;
    const tenant = this.tenant || who.tenant;
    const whose = joined(`cluster ${status.cluster_id || '–'}`, tenant && `tenant ${tenant}`);
    say(byId('source'), joined(whose, `served by ${nodeName(self?.node)} ${self?.version ?? ''}`,
      who.enforced && `signed in as ${[who.role, who.user].filter(Boolean).join(', ')}`, `times in ${zone()}`));
    say(byId('printed'), joined(`${day(this.link.heard)} ${minute(this.link.heard)} ${zone()}`, whose));
  }

  // route shows the section that the address names; what was there keeps its state.
  #route() {
    if (!this.#frame || this.#stream.ended) return;
    const [name, query] = location.hash.slice(1).split('?');
    this.#section = Object.hasOwn(SECTIONS, name) ? name : 'overview';
    const { title, make } = SECTIONS[this.#section];
    const view = this.#views[this.#section] ??= make(this);
    if (this.#view !== view) {
      const main = byId('main');
      const inside = main.contains(document.activeElement);
      if (this.#view) say(byId('section'), title);
      this.#view = view;
      report('');
      closeDialogs();
      main.replaceChildren(h('div', null, h('h1', { class: 'unseen', text: title }), view.parts));
      if (inside) main.focus({ preventScroll: true }); // the link that led here is gone
      window.scrollTo(0, 0);
    }
    const current = this.#links[this.#section];
    for (const a of Object.values(this.#links)) mark(a, 'aria-current', a === current && 'page');
    if (name === this.#section) current.href = location.hash;
    view.show?.(new URLSearchParams(query));
    this.redraw();
    this.refresh();
    clearInterval(this.#timer);
    if (view.every) this.#timer = setInterval(() => { if (this.link.state === 'live') this.refresh(); }, view.every);
  }

  // The header grows with its banner, and focus has to stay below it.
  #fitHeader() {
    document.documentElement.style.setProperty('--masthead', `${byId('masthead').offsetHeight}px`);
  }

  async #offerTenants() {
    if (this.frame.who.tenant) return;
    // Without a leader there is no list, and the pools name most of them.
    const listed = this.may('GET /v1/tenants') ? await get('/v1/tenants').catch(() => null) : null;
    offer(this.#tenants, [...this.status.pools.map((p) => p.tenant), ...listed?.tenants.map((t) => t.name) ?? []], this.tenant);
    this.#tenants.hidden = [...this.#tenants.options].every((o) => ['', 'default'].includes(o.value));
  }

  /** @param {string} tenant */
  #chooseTenant(tenant) {
    this.#tenants.value = this.tenant; // for Back, and for a viewer who stays with an unsaved text
    location.assign(`${location.pathname}${tenant && `?${new URLSearchParams({ tenant })}`}#${this.#section}`);
  }

  /** @param {KeyboardEvent} e */
  #key(e) {
    const typing = e.target instanceof Element && e.target.closest('input, select, textarea, dialog');
    if (e.key !== '/' || typing || e.ctrlKey || e.metaKey || e.altKey) return;
    e.preventDefault();
    if (!document.getElementById('search')) {
      history.pushState(null, '', this.#links.allocations.href);
      this.#route();
    }
    const search = document.getElementById('search');
    if (search instanceof HTMLInputElement) { search.focus(); search.select(); }
  }

  /** @param {Problem} why */
  #fail(why) {
    this.#setState('paused');
    say(byId('news'), why.message);
    byId('banner').hidden = false;
  }

  /** signIn takes away all that a token showed. @param {Problem} why */
  #signIn(why) {
    this.#stream.stop();
    clearInterval(this.#timer);
    for (const id of ['main', 'banner', 'session', 'nav', 'outcome']) byId(id).hidden = true;
    closeDialogs();
    for (const id of ['source', 'printed']) say(byId(id), '');
    this.#door.open(token.get() ? why.message : '', why.status);
  }
}

new App().start();
