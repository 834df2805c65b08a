// License upload. The user drops the vendor's file, reviews the changes and confirms them.
import { h, setText, setAttr, button, facts } from './dom.js';
import { dayIn, lastDay, number, plural } from './format.js';
import { Problem, post } from './api.js';
import { grouped, sum, versionKey } from './pools.js';
import { Table } from './table.js';
import { confirm } from './dialog.js';
/** @import { App } from './app.js' */

const MAX_BYTES = 700 << 10; // the file must fit in a request as base64; the node enforces the exact limit

/** @param {File} file */
async function encode(file) {
  if (!file.size || file.size > MAX_BYTES) throw new Problem(0, { message: `the file is ${file.size ? 'too large to be a license' : 'empty'}; choose the signed license file from your vendor` });
  const bytes = await file.arrayBuffer().catch(() => { throw new Problem(0, { message: 'the file cannot be read' }); });
  return btoa(Array.from(new Uint8Array(bytes), (b) => String.fromCharCode(b)).join(''));
}

/** terms describes the seats and expiry dates of the pools of one feature version. @param {Api.PoolStatus[]} pools */
function terms(pools = []) {
  const total = sum(pools, (p) => p.total);
  const ends = pools.flatMap((p) => p.ends.map((e) => (e.seats < total && !p.uncounted ? `${number(e.seats)} until ` : 'until ') + lastDay(e.at, e.tz)));
  const seats = pools.some((p) => p.uncounted) ? 'uncounted' : plural(total, 'seat');
  return { total, text: total ? [seats, ...ends].join(', ') : 'no seats' };
}

/** @param {Api.LicenseCheckResponse} check */
function changesOf(check) {
  const [before, after] = [grouped(check.before, versionKey), grouped(check.after, versionKey)];
  return [...grouped([...check.after, ...check.before], versionKey)]
    .map(([key, [pool]]) => ({ pool, was: terms(before.get(key)), will: terms(after.get(key)), used: sum(before.get(key) ?? [], (p) => p.in_use) }))
    .filter((c) => c.was.text !== c.will.text);
}

/** @param {App} app @param {string} file in base64 */
async function review(app, file) {
  const check = await post('/v1/licenses/check', { file });
  const { id, vendor, tenant, customer, issued, features } = /** @type {Api.License} */ (check.license);
  const changes = changesOf(check);
  /** @type {Table<typeof changes[0]>} */
  const table = new Table('Changes', [
    { name: 'Feature', text: (c) => c.pool.feature, detail: (c) => c.pool.version },
    { name: 'Before', kind: 'text', text: (c) => c.was.text },
    { name: 'After', kind: 'text strong', text: (c) => c.will.text, level: (c) => c.will.total < c.was.total && 'bad' },
    { name: 'In use', kind: 'num', text: (c) => number(c.used) },
  ]);
  table.set(changes);
  const later = features.filter((l) => l.state === 'not_started')
    .map((l) => `${l.feature} ${l.version} (${l.count ? plural(l.count, 'seat') : 'uncounted'}) on ${dayIn(Date.parse(l.start), l.lineage?.tz)}`);
  const replace = Boolean(check.replaces);
  const danger = check.warnings.length > 0 || changes.some((c) => c.will.total < c.was.total);
  async function run() {
    await post('/v1/licenses', { file, replace });
    return `Applied license ${id} from ${vendor} for tenant ${tenant}`;
  }
  confirm(app, { id: 'apply', title: `Apply license ${id}?`, yes: replace ? 'Replace license' : 'Apply', danger, run },
    facts({ Vendor: vendor, Customer: customer, Tenant: tenant, Issued: issued.slice(0, 10), 'Starts later': later.join('; '),
      Replaces: replace && `the file issued ${check.replaces?.issued.slice(0, 10)}` }),
    h('ul', { class: 'notes' }, check.warnings.map((text) => h('li', { 'data-level': 'warn', text: `Warning: ${text}` })), check.notes.map((text) => h('li', { text }))),
    table.el, !changes.length && h('p', { text: 'The current seat counts and expiry dates do not change.' }),
    changes.some((c) => c.used > c.will.total) && h('p', { text: 'Leases above the new seat count remain valid until they are released.' }));
}

/** @param {App} app */
export function dropZone(app) {
  const input = h('input', { type: 'file', id: 'license-file', hidden: true });
  const wrong = h('p', { class: 'error', role: 'alert' });
  const el = h('div', { class: 'drop' }, h('span', { class: 'muted', text: 'Drop a license file here to preview its changes.' }),
    button('Choose a file…', () => input.click()), input, wrong);

  /** @param {FileList | null | undefined} files */
  async function take(files) {
    const [file, second] = files ?? [];
    setText(wrong, second && 'Drop one file at a time.');
    if (!file || second || document.querySelector('dialog[open]')) return;
    try {
      await review(app, await encode(file));
    } catch (err) {
      const why = app.explain(err);
      const trust = app.may('POST /v1/trusted-keys') ? '. You can also click “Trust a key…” above.' : '. An admin can also click “Trust a key…” on this page.';
      setText(wrong, `${file.name} cannot be applied: ${why}${why.includes('seatkeeper license trust') ? trust : ''}`);
    }
    input.value = ''; // so that the same file can be chosen again
  }
  input.addEventListener('change', () => take(input.files));
  // Accept a drop anywhere in the section. Otherwise, if the user missed the drop zone, the browser would navigate to
  // the file.
  for (const type of /** @type {const} */ (['dragover', 'dragleave', 'drop'])) {
    document.addEventListener(type, (e) => {
      if (!el.isConnected || !e.dataTransfer?.types.includes('Files')) return;
      e.preventDefault();
      setAttr(el, 'data-over', type === 'dragover');
      if (type === 'drop') take(e.dataTransfer.files);
    });
  }
  return el;
}
