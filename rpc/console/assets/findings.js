// The Alerts card lists the problems that verdict.js found, each with a suggested fix.
import { h, setText, setMessage, setAttr, button, card, labelled, report, Rows } from './dom.js';
import { DAY, day, number, plural } from './format.js';
import { now } from './clock.js';
import { choice } from './filters.js';
import { confirm } from './dialog.js';
/** @import { App } from './app.js' */
/** @import { Finding } from './verdict.js' */

const PHONE = matchMedia('(max-width: 36rem)');
const DATES = 2; // if there are more license expiry findings than this, they are collapsed into one row
const LEVELS = { bad: 'Critical', warn: 'Warning', note: 'Info' };

/** @param {App} app @param {Finding} f */
function silence(app, f) {
  const text = h('input', { id: 'note', required: true, maxlength: 500, autocomplete: 'off' });
  const days = choice('keep', { 1: '1 day', 7: '1 week', 30: '30 days', 365: '1 year' }, '7');
  async function run() {
    await app.notes.set(f, text.value, Number(days.value) * DAY);
    return `Silenced: ${f.text}`;
  }
  confirm(app, { id: 'aside', title: 'Silence this alert?', yes: 'Silence', run }, h('p', { text: f.text }), labelled('Comment', text), labelled('Duration', days),
    h('p', { class: 'muted', text: 'The alert is silenced for all dashboard users. It reappears early if its severity changes. Webhooks and Prometheus alerts are not affected.' }));
}

/** @param {App} app @param {Finding} f */
async function unsilence(app, f) {
  report(await app.notes.set(f, '', 0).then(() => `Unsilenced: ${f.text}`, (err) => `Request failed: ${app.explain(err)}`));
  app.refresh();
}

/** @param {App} app @param {Finding} finding */
function row(app, finding) {
  let shown = finding;
  const level = h('span', { class: 'level' });
  const link = h('a');
  const remedy = h('span', { class: 'muted' });
  const act = button('', () => (app.notes.of(shown) ? unsilence : silence)(app, shown), 'quiet');
  const el = h('li', null, level, link, remedy, act);
  /** @param {Finding} f */
  function update(f) {
    shown = f;
    const note = app.notes.of(f);
    setAttr(el, 'data-level', !note && f.level);
    setText(level, LEVELS[f.level]);
    setText(link, f.text);
    setAttr(link, 'href', f.to);
    const advice = app.isClient ? '' : f.remedy;
    setMessage(remedy, note ? `“${note.text}” until ${day(now() + Number(note.remaining_ms))}, by ${note.author}` : advice);
    setText(act, note ? 'Unsilence' : 'Silence…');
    setAttr(act, 'aria-label', `${act.textContent} ${f.text}`);
    act.hidden = !app.may('POST /v1/notes') || (f.about === 'cluster' && f.level === 'bad');
  }
  return { el, update };
}

/** @param {App} app */
function list(app) {
  const el = h('ul', { class: 'findings' });
  return { el, rows: new Rows(el, (/** @type {Finding} */ f) => `${f.tenant}/${f.key}`, (f) => row(app, f)) };
}

/** fold creates a collapsible list with a one-line summary. @param {App} app @param {string} id */
function fold(app, id) {
  const inner = list(app);
  const summary = h('summary');
  const el = h('details', { id }, summary, inner.el);
  /** @param {Finding[]} found @param {string} text @param {string} [level] */
  function set(found, text, level) {
    inner.rows.set(found);
    setText(summary, text);
    setAttr(summary, 'data-level', level);
    el.hidden = !found.length;
  }
  return { el, set };
}

/** @param {App} app */
export function findings(app) {
  const first = list(app);
  const [dates, more, aside] = ['dates', 'more', 'put-aside'].map((id) => fold(app, id));
  const el = card('Alerts', null, first.el, dates.el, more.el, aside.el);
  function update() {
    const noted = app.findings.filter((f) => app.notes.of(f));
    const open = app.findings.filter((f) => !app.notes.of(f));
    const dated = open.filter((f) => f.about === 'licence');
    const folded = dated.length > DATES;
    const rest = open.filter((f) => !folded || f.about !== 'licence');
    const urgent = dated.filter((f) => f.level === 'bad').length;
    const shown = PHONE.matches ? 2 : 5; // further findings are collapsed, so that the seats stay in view
    first.rows.set(rest.slice(0, shown));
    dates.set(folded ? dated : [], `${plural(dated.length, 'license')} expiring or expired${urgent ? `, ${number(urgent)} critical` : ''}`, dated[0]?.level);
    more.set(rest.slice(shown), `${number(rest.length - shown)} more`);
    aside.set(noted, `${number(noted.length)} silenced`);
    el.hidden = !app.findings.length;
  }
  PHONE.addEventListener('change', update);
  return { el, update };
}
