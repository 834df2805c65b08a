// The Alarms card lists the server's alarms, each with its advice. The page has no rules of its own.
import { h, setText, setMessage, setAttr, button, card, labelled, report, Rows } from './dom.js';
import { DAY, day, number, plural } from './format.js';
import { now } from './clock.js';
import { choice } from './filters.js';
import { confirm } from './dialog.js';
import { featurePage, urlOf } from './pages.js';
import { levelOf, multiTenant } from './pools.js';
/** @import { App } from './app.js' */

const PHONE = matchMedia('(max-width: 36rem)');
const DATES = 2; // if there are more alarms about license dates than this, they are collapsed into one row
/** @type {Record<string, string>} */
const SEVERITIES = { critical: 'Critical', warning: 'Warning', info: 'Info' };
/** @type {Record<string, string>} the section that has the details of a kind of alarm */
const SECTIONS = {
  licence_ends: '#licenses', licence_expired: '#licenses', grace: '#licenses', renewal_due: '#renewal', mirror: '#mirrors', booking_unused: '#queue', token_ends: '#tokens',
};

/** isProblem is false for an alarm that is only for information. @param {Api.Alarm} a */
export const isProblem = (a) => a.severity !== 'info';

/** isAboutNodes reports whether an alarm is about the cluster itself. @param {Api.Alarm} a */
export const isAboutNodes = (a) => !a.tenant && !SECTIONS[a.kind];

/** @param {Api.Alarm} a */
const isAboutDates = (a) => SECTIONS[a.kind] === '#licenses';

/** textOf returns an alarm's text, which names the tenant if the page shows several. @param {App} app @param {Api.Alarm} a */
export function textOf(app, a) {
  const unnamed = a.tenant && multiTenant(app.status, [a]) && !a.text.includes(`tenant ${a.tenant}`);
  return unnamed ? `Tenant ${a.tenant}, ${a.text}` : a.text;
}

/** @param {App} app @param {Api.Alarm} a */
function detailsOf(app, a) {
  const mirrored = app.status.pools.some((p) => p.external && p.tenant === a.tenant && p.feature === a.feature);
  const section = SECTIONS[a.kind];
  if (section && !mirrored && app.offers(section.slice(1))) return urlOf(section.slice(1), { tenant: app.status.omitted ? a.tenant : '' });
  return featurePage(app.status, a) || (section ? '#overview' : '#cluster');
}

/** @param {App} app @param {Api.Alarm} a */
function silence(app, a) {
  const text = h('input', { id: 'note', required: true, maxlength: 500, autocomplete: 'off' });
  const days = choice('keep', { 1: '1 day', 7: '1 week', 30: '30 days', 365: '1 year' }, '7');
  async function run() {
    await app.notes.set(a, text.value, Number(days.value) * DAY);
    return `Silenced: ${a.text}`;
  }
  confirm(app, { id: 'aside', title: 'Silence this alarm?', yes: 'Silence', run }, h('p', { text: a.text }), labelled('Comment', text), labelled('Duration', days),
    h('p', { class: 'muted', text: 'The alarm is silenced for all dashboard users. It reappears early if it becomes more urgent. Notifications and Prometheus alerts are not affected.' }));
}

/** @param {App} app @param {Api.Alarm} a */
async function unsilence(app, a) {
  report(await app.notes.set(a, '', 0).then(() => `Unsilenced: ${a.text}`, (err) => `Request failed: ${app.explain(err)}`));
  app.refresh();
}

/** @param {App} app @param {Api.Alarm} alarm */
function row(app, alarm) {
  let shown = alarm;
  const level = h('span', { class: 'level' });
  const link = h('a');
  const remedy = h('span', { class: 'muted' });
  const act = button('', () => (app.notes.of(shown) ? unsilence : silence)(app, shown), 'quiet');
  const el = h('li', null, level, link, remedy, act);
  /** @param {Api.Alarm} a */
  function update(a) {
    shown = a;
    const note = app.notes.of(a);
    setAttr(el, 'data-level', !note && levelOf(a.severity));
    setText(level, SEVERITIES[a.severity]);
    setText(link, textOf(app, a));
    setAttr(link, 'href', detailsOf(app, a));
    const advice = a.advice && `${a.advice[0].toUpperCase()}${a.advice.slice(1)}. See ${a.page}.`;
    setMessage(remedy, note ? `“${note.text}” until ${day(now() + Number(note.remaining_ms))}, by ${note.author}` : advice);
    setText(act, note ? 'Unsilence' : 'Silence…');
    setAttr(act, 'aria-label', `${act.textContent} ${a.text}`);
    act.hidden = !app.may('POST /v1/notes') || (isAboutNodes(a) && a.severity === 'critical');
  }
  return { el, update };
}

/** @param {App} app */
function list(app) {
  const el = h('ul', { class: 'findings' });
  return { el, rows: new Rows(el, (/** @type {Api.Alarm} */ a) => `${a.kind}/${a.subject}`, (a) => row(app, a)) };
}

/** fold creates a collapsible list with a one-line summary. @param {App} app @param {string} id */
function fold(app, id) {
  const inner = list(app);
  const summary = h('summary');
  const el = h('details', { id }, summary, inner.el);
  /** @param {Api.Alarm[]} found @param {string} text @param {string} [severity] */
  function set(found, text, severity = '') {
    inner.rows.set(found);
    setText(summary, text);
    setAttr(summary, 'data-level', levelOf(severity));
    el.hidden = !found.length;
  }
  return { el, set };
}

/** @param {App} app */
export function alarmsCard(app) {
  const first = list(app);
  const [dates, more, information, aside] = ['dates', 'more', 'information', 'put-aside'].map((id) => fold(app, id));
  const unlisted = h('p', { id: 'unlisted', class: 'empty' });
  const el = card('Alarms', null, first.el, dates.el, more.el, information.el, aside.el, unlisted);
  function update() {
    const noted = app.alarms.filter((a) => app.notes.of(a));
    const harmless = app.alarms.filter((a) => !isProblem(a) && !app.notes.of(a));
    const open = app.problems;
    const dated = open.filter(isAboutDates);
    const folded = dated.length > DATES;
    const rest = open.filter((a) => !folded || !isAboutDates(a));
    const urgent = dated.filter((a) => a.severity === 'critical').length;
    const shown = PHONE.matches ? 2 : 5; // further alarms are collapsed, so that the seats stay in view
    first.rows.set(rest.slice(0, shown));
    dates.set(folded ? dated : [], `${plural(dated.length, 'license')} expiring or expired${urgent ? `, ${number(urgent)} critical` : ''}`, dated[0]?.severity);
    more.set(rest.slice(shown), `${number(rest.length - shown)} more`);
    information.set(harmless, `${number(harmless.length)} for information`);
    aside.set(noted, `${number(noted.length)} silenced`);
    const omitted = app.status.omitted?.alarms ?? 0;
    setText(unlisted, `${plural(omitted, 'more alarm is', 'more alarms are')} not listed. To see all of them, run: seatkeeper status --all-tenants`);
    unlisted.hidden = !omitted;
    el.hidden = !app.alarms.length;
  }
  PHONE.addEventListener('change', update);
  return { el, update };
}
