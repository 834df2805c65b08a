// License upload. The user drops the vendor's file, reviews the changes and confirms them.
import { h, setText, setAttr, button, facts, fail } from './dom.js';
import { dayIn, lastDay, number, plural, sentence } from './format.js';
import { Problem, post } from './api.js';
import { Table } from './table.js';
import { confirm } from './dialog.js';
/** @import { App } from './app.js' */

const MAX_BYTES = 700 << 10; // the file must fit in a request as base64; the node enforces the exact limit
const HINT = 'Drop a license file here to preview its changes.';

/** @param {File} file */
async function encode(file) {
  if (!file.size || file.size > MAX_BYTES) throw new Problem(0, { message: `the file is ${file.size ? 'too large to be a license' : 'empty'}; choose the signed license file from your vendor` });
  const bytes = await file.arrayBuffer().catch(() => { throw new Problem(0, { message: 'the file cannot be read' }); });
  return btoa(Array.from(new Uint8Array(bytes), (b) => String.fromCharCode(b)).join(''));
}

/** terms describes the seats of an edition, with their versions and last days. @param {Api.EditionSeats | null} [edition] */
function terms(edition) {
  if (!edition) return 'unknown'; // an older leader does not count the seats without the file
  if (!edition.seats) return 'no seats';
  const { seats, uncounted, versions, by_version: byVersion, paid, named, ends } = edition;
  const floating = uncounted ? 'uncounted' : number(seats - named);
  const kinds = `${named < seats ? `${floating} floating and ` : ''}${plural(named, 'named seat')}`;
  const all = uncounted ? 'uncounted' : plural(seats, 'seat');
  return [
    named ? kinds : all,
    versions.map((v, i) => `${versions.length > 1 && !uncounted ? `${number(byVersion[i])} of ` : ''}version ${v}`).join(' and '),
    paid && `${number(paid)} shared with other features`,
    ...ends.map((e) => (e.seats < seats && !uncounted ? `${number(e.seats)} until ` : 'until ') + lastDay(e.at, e.tz)),
    !ends.length && 'permanent',
    edition.end_at_expiry && 'end-at-expiry',
  ].filter(Boolean).join(', ');
}

/** @param {Api.EditionChange} c */
const verdict = (c) => (c.omitted ? 'not renewed: ' : c.loses ? 'fewer: ' : '');

/** describe returns the content of the confirmation. @param {Api.LicenseCheckResponse} check @returns {import('./dialog.js').Loaded} */
function describe(check) {
  const { vendor, tenant, customer, issued, features, final, revoked } = /** @type {Api.License} */ (check.license);
  /** @type {Table<Api.EditionChange>} */
  const table = new Table('Changes', [
    { name: 'Feature', text: (c) => c.feature, detail: (c) => [c.variant, c.suite && 'suite'].filter(Boolean).join(', ') },
    { name: 'From', text: (c) => (c.from ? dayIn(Date.parse(c.from), c.tz) : 'now') },
    { name: 'Without the file', kind: 'text', text: (c) => terms(c.without) },
    { name: 'With the file', kind: 'text strong', text: (c) => verdict(c) + terms(c.after), level: (c) => c.loses && 'bad' },
    { name: 'Seats now', kind: 'num', text: (c) => (c.before?.uncounted ? 'uncounted' : number(c.before?.seats ?? 0)) },
    { name: 'In use', kind: 'num', text: (c) => number(c.in_use) },
  ]);
  table.set(check.changes);
  const later = new Set(features.filter((l) => l.state === 'not_started').map((l) => dayIn(Date.parse(l.start), l.lineage?.tz)));
  const replace = Boolean(check.replaces);
  const { preview, warnings, notes } = check;
  return {
    yes: (revoked && 'Revoke license') || (replace ? 'Replace license' : 'Apply'),
    danger: final || revoked || Boolean(preview?.impacts.length) || warnings.length > 0 || check.changes.some((c) => c.loses),
    final: [
      revoked && 'This file is a revocation. The license no longer provides any seats.',
      final && 'This file is final. The cluster permanently refuses the files that it replaces or supersedes, so you cannot go back to them.',
    ],
    preview,
    warnings: warnings.map(sentence),
    notes,
    body: [check.changes.length > 0 && table.el,
      facts({ Vendor: vendor, Customer: customer, Tenant: tenant, Issued: issued.slice(0, 10), 'Starts later': [...later].sort().join(', '),
        Replaces: replace && `the file issued ${check.replaces?.issued.slice(0, 10)}` })],
  };
}

/** review fails without a dialog if the file is refused. @param {App} app @param {string} file in base64 */
async function review(app, file) {
  let check = await post('/v1/licenses/check', { file });
  const { id, vendor, tenant, revoked, final } = /** @type {Api.License} */ (check.license);
  const name = `license ${id} from ${vendor} for tenant ${tenant}`;
  const done = `${revoked ? 'Revoked' : 'Applied'} ${name}${final ? '. The file is final' : ''}`;
  let [loads, sent] = [0, false];
  /** @param {AbortSignal} signal */
  async function load(signal) {
    if (loads++) check = await post('/v1/licenses/check', { file }, signal);
    if (!check.preview?.unchanged) return describe(check);
    return sent ? done : `The ${name} is already ${revoked ? 'revoked' : 'installed'}, so nothing changed`;
  }
  async function run() {
    sent = true;
    await post('/v1/licenses', { file, replace: Boolean(check.replaces), expected_version: check.preview?.version });
    return done;
  }
  confirm(app, { id: 'apply', title: `${revoked ? 'Revoke' : 'Apply'} license ${id}?`, yes: 'Apply', load, run });
}

/** @param {App} app */
export function dropZone(app) {
  const input = h('input', { type: 'file', id: 'license-file', hidden: true });
  const wrong = h('p', { class: 'error', role: 'alert' });
  const hint = h('span', { class: 'muted', role: 'status', text: HINT });
  const el = h('div', { class: 'drop' }, hint, button('Choose a file…', () => input.click()), input, wrong);
  /** @type {File | undefined} the file that the error is about */
  let refused;
  let checking = false;

  /** @param {Iterable<File> | null | undefined} files */
  async function take(files) {
    const [file, second] = files ?? [];
    input.value = ''; // so that the same file can be chosen again
    refused = undefined;
    setText(wrong, second && 'Drop one file at a time.');
    if (!file || second || checking || document.querySelector('dialog[open]')) return;

    checking = true;
    setText(hint, `Checking ${file.name}…`);
    try {
      await review(app, await encode(file));
    } catch (err) {
      refused = file;
      const why = app.explain(err);
      const trust = app.may('POST /v1/trusted-keys') ? '. You can also click “Trust a key…” above.' : '. An admin can also click “Trust a key…” on this page.';
      fail(wrong, `${file.name} cannot be applied: ${why}${why.includes('seatkeeper license trust') ? trust : ''}`);
    }
    checking = false;
    setText(hint, HINT);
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
  return { el, retry: () => refused && take([refused]) };
}
