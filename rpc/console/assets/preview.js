// The card that asks the cluster whether a user's checkout would be granted now. It takes no seat.
import { h, setText, setAttr, card, labelled } from './dom.js';
import { minute, number, plural } from './format.js';
import { post, retried } from './api.js';
import { now } from './clock.js';
import { choice, setOptions } from './filters.js';
import { denialCause } from './reasons.js';
/** @import { App } from './app.js' */

const TITLE = 'Can I get a seat now?';

/** @param {App} app @param {{tenant: string, user: string}} subject */
export function preview(app, subject) {
  const bound = app.frame.who.user;
  const allowed = app.may('POST /v1/preview') && (!bound || bound === subject.user);
  const feature = choice('check-feature', { '': 'Select a feature' });
  feature.required = true;
  const [version, host, project] = ['version', 'host', 'project'].map((id) => h('input', { id: `check-${id}`, placeholder: 'optional', maxlength: 128, autocomplete: 'off' }));
  const count = h('input', { id: 'check-count', type: 'number', min: 1, max: 1_000_000, value: 1, required: true });
  const start = h('button', { type: 'submit', class: 'main', text: 'Check' });
  const form = h('form', { class: 'filters' }, labelled('Feature', feature), labelled('Version', version), labelled('Seats', count),
    labelled('Host', host), labelled('Project', project), start);
  const verdict = h('p', { class: 'verdict' });
  const detail = h('p', { class: 'empty', text: 'The check takes no seat. Policy rules for IP addresses are evaluated with the address of your browser.' });
  const features = () => app.status.pools.filter((p) => p.tenant === subject.tenant).map((p) => p.feature);
  let display = '';
  let running = new AbortController();

  /** @param {string} answer @param {string | false} level @param {string} more */
  function say(answer, level, more) {
    setText(verdict, answer);
    setAttr(verdict, 'data-level', level);
    setText(detail, more);
  }

  async function check() {
    running.abort();
    running = new AbortController();
    const signal = AbortSignal.any([running.signal, app.leaving]);
    const asked = { ...subject, feature: feature.value, version: version.value.trim(), count: Number(count.value), host: host.value, project: project.value, display };
    say('', false, 'Checking…');
    try {
      const { granted, items: [item] } = await retried(() => post('/v1/preview', asked, signal));
      const at = `Checked at ${minute(now())}.`;
      if (granted) say(`Yes: a checkout of ${plural(asked.count, 'seat')} of ${asked.feature} would be granted.`, 'ok', at);
      else {
        const queue = item.position && `The request would be number ${number(item.position)} in the queue.`;
        say(`No: ${denialCause(item.reason)}.`, 'warn', [`The server says: ${item.message}.`, queue, at].filter(Boolean).join(' '));
      }
    } catch (err) {
      if (!signal.aborted) say('', false, `The check failed: ${app.explain(err)}`);
    }
  }
  form.addEventListener('submit', (e) => { e.preventDefault(); check(); });

  /** repeat checks a request that was denied earlier. @param {Api.Denial} d */
  function repeat(d) {
    setOptions(feature, features(), d.feature);
    [version.value, count.value, host.value, project.value, display] = [d.version, String(d.count || 1), d.host, d.project, d.display];
    start.focus();
    check();
  }

  const el = card(TITLE, null, form, h('div', { role: 'status' }, verdict, detail));
  el.hidden = !allowed;
  return { el, allowed, repeat, update: () => setOptions(feature, features()) };
}
