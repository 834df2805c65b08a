// The card that asks the cluster whether a user's checkout would be granted now, and what the user can do if not. It takes no seat.
import { h, setText, setAttr, card, labelled } from './dom.js';
import { minute, number, plural, sentence } from './format.js';
import { post, retried } from './api.js';
import { now } from './clock.js';
import { editionOf, unpaid } from './pools.js';
import { labelOf, rivalVendor } from './pages.js';
import { choice, offerVendors, setOptions, showField } from './filters.js';
import { selects } from './subject.js';
import { holders } from './leases.js';
import { watcher } from './watch.js';
import { denialAdvice, denialCause } from './reasons.js';
import { foldName } from './names.js';
/** @import { App } from './app.js' */

const TITLE = 'Can I get a seat now?';

/** @typedef {{tenant: string, feature: string, version: string, variant: string, vendor: string, count: number, project: string}} Wish */

/** quoted makes a text one word of a shell command. @param {string} text */
const quoted = (text) => (/^[\w.:/@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** waitCommand returns the command that queues a request. @param {Wish} wish */
function waitCommand({ tenant, feature, version, variant, vendor, count, project }) {
  const flags = Object.entries({ variant, vendor, project, count: count > 1 ? String(count) : '', tenant: tenant === 'default' ? '' : tenant });
  const words = ['seatkeeper', 'run', version || feature.includes(':') ? `${feature}:${version}` : feature, ...flags.flatMap(([name, value]) => (value ? [`--${name}`, value] : []))];
  return `${words.map(quoted).join(' ')} --wait 30m -- PROGRAM`;
}

/** seatHolders lists the leases that keep a request from its seats, including those that use up its license tokens or suite seats. @param {App} app @param {Wish} wish */
function seatHolders(app, { tenant, feature, vendor, variant }) {
  const pools = app.status.pools.filter((p) => selects({ tenant, vendor, feature }, p) && (!variant || editionOf(p) === variant));
  const payer = pools.every(unpaid) && pools[0]?.draw?.feature;
  return holders(app, () => true, { tenant, vendor, feature: payer || feature }, payer ? '' : variant);
}

/** explanation gives an end user advice instead of the server's message, unless only that message has the cause. @param {App} app @param {Api.PreviewItem} item */
function explanation(app, { message, detail, rule, reason }) {
  if (!app.isClient || detail) return sentence(message);
  return `${rule ? `The rule is: ${rule}. ` : ''}${denialAdvice(reason)}`;
}

/** @param {App} app @param {{tenant: string, user: string}} subject */
export function preview(app, subject) {
  const bound = app.frame.who.user;
  const allowed = app.may('POST /v1/preview') && (!bound || foldName(bound) === foldName(subject.user ?? ''));
  const feature = choice('check-feature', { '': 'Select a feature' });
  feature.required = true;
  const edition = choice('check-edition', { '': 'Any' });
  const vendor = choice('check-vendor', { '': 'Any' });
  const [version, host, project] = ['version', 'host', 'project'].map((id) => h('input', { id: `check-${id}`, placeholder: 'optional', maxlength: 128, autocomplete: 'off' }));
  const count = h('input', { id: 'check-count', type: 'number', min: 1, max: 1_000_000, value: 1, required: true });
  const start = h('button', { type: 'submit', class: 'main', text: 'Check' });
  const form = h('form', { class: 'filters' }, labelled('Feature', feature), labelled('Version', version), labelled('Edition', edition),
    labelled('Vendor', vendor), labelled('Seats', count), labelled('Host', host), labelled('Project', project), start);
  const verdict = h('p', { class: 'verdict' });
  const detail = h('p', { class: 'empty', text: `The check takes no seat.${app.isClient ? '' : ' Policy rules for IP addresses are evaluated with the address of your browser.'}` });
  const next = h('div', { id: 'next' });
  let display = '';
  let running = new AbortController();

  /** @param {string} answer @param {string | false} level @param {string} more */
  function say(answer, level, more) {
    setText(verdict, answer);
    setAttr(verdict, 'data-level', level);
    setText(detail, more);
    next.replaceChildren();
  }

  /** offer fills the menus. It keeps a choice that no pool has, so that the check repeats the denied request. */
  function offer(chosen = feature.value, variant = edition.value, issuer = vendor.value) {
    const pools = app.status.pools.filter((p) => selects(subject, p));
    const ofFeature = pools.filter((p) => p.feature === chosen);
    setOptions(feature, pools.map((p) => p.feature), chosen);
    setOptions(edition, ofFeature.map(editionOf), variant);
    showField(edition, edition.options.length > 1);
    setOptions(vendor, [], issuer);
    offerVendors(vendor, ofFeature);
  }

  async function check() {
    running.abort();
    running = new AbortController();
    const signal = AbortSignal.any([running.signal, app.leaving]);
    const wish = { ...subject, feature: feature.value, version: version.value.trim(), count: Number(count.value), project: project.value };
    const asked = { ...wish, host: host.value, display, accept: { variant: edition.value, vendors: vendor.value ? [vendor.value] : [], bound: false } };
    const whole = { ...wish, variant: edition.value, vendor: vendor.value };
    const yes = () => say(`Yes: a checkout of ${plural(asked.count, 'seat')} of ${labelOf(app.status, whole)} would be granted.`, 'ok', `Checked at ${minute(now())}.`);
    say('', false, 'Checking…');
    try {
      const { granted, items: [item] } = await retried(() => post('/v1/preview', asked, signal));
      if (granted) {
        yes();
        return;
      }
      const queue = item.position && `The request would be number ${number(item.position)} in the queue.`;
      say(`No: ${denialCause(item.reason)}.`, 'warn', [explanation(app, item), queue, `Checked at ${minute(now())}.`].filter(Boolean).join(' '));
      if (item.final) return;
      const held = seatHolders(app, whole);
      const command = h('p', { class: 'empty' },
        'To wait in the queue, start the program once like this: ', h('code', { text: 'SEATKEEPER_WAIT=30m PROGRAM' }),
        '. If the program has no license check of its own, run this instead: ', h('code', { text: waitCommand(whole) }));
      next.append(watcher(app, asked, labelOf(app.status, whole), () => !signal.aborted && yes()), item.position ? command : '', h('h3', { text: 'Who has the seats?' }), held.el);
      held.load();
    } catch (err) {
      if (!signal.aborted) say('', false, `The check failed: ${app.explain(err)}`);
    }
  }
  form.addEventListener('submit', (e) => { e.preventDefault(); check(); });
  feature.addEventListener('change', () => offer(feature.value, '', ''));

  /** repeat checks a request that was denied earlier. @param {Api.Denial} d */
  function repeat(d) {
    offer(d.feature, d.variant, rivalVendor(app.status, d));
    [version.value, count.value, host.value, project.value, display] = [d.version, String(d.count || 1), d.host, d.project, d.display];
    start.focus();
    check();
  }

  const el = card(TITLE, null, form, h('div', { role: 'status' }, verdict, detail), next);
  el.hidden = !allowed;
  return { el, allowed, repeat, update: () => offer() };
}
