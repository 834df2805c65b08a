// The Colleagues card lists the users who have access tokens, and adds and removes them.
import { h, setText, button, card, facts, labelled, warning } from './dom.js';
import { byName, number, plural, when } from './format.js';
import { post } from './api.js';
import { userColumn } from './pages.js';
import { linkTo } from './subject.js';
import { grouped, multiTenant } from './pools.js';
import { Table, actionColumn } from './table.js';
import { matches } from './filters.js';
import { reader } from './reader.js';
import { afterwards, confirm, modal } from './dialog.js';
import { revokeAll } from './takeback.js';
import { lifetimeField, listTokens, showOnce, tokenCreator, unlisted } from './token-form.js';
import { foldName } from './names.js';
/** @import { App } from './app.js' */

/** @typedef {{tenant: string, user: string, tokens: Api.AccessToken[]}} Colleague */

const SHOWN = 200;

/** @param {App} app @param {() => Colleague[]} known */
function add(app, known) {
  const tenant = app.oneTenant;
  const name = h('input', { id: 'colleague', required: true, maxlength: 128, autocomplete: 'off', pattern: '[^,;*]*[^,;*\\s][^,;*]*', title: 'One login name, without commas or wildcards' });
  const lifetime = lifetimeField();
  const exists = warning();
  const hasAccess = (/** @type {string} */ user) => known().some((c) => c.tenant === tenant && foldName(c.user) === foldName(user) && c.tokens.some((t) => !t.expired));
  name.addEventListener('input', () => {
    const user = name.value.trim();
    setText(exists, hasAccess(user) ? `${user} already has access. This creates another access token, and the existing ones stay valid.` : '');
  });

  const createToken = tokenCreator();
  async function run() {
    const user = name.value.trim();
    const outcome = exists.textContent ? `Created another access token for ${user}` : `Added ${user}`;
    const made = await createToken({ role: 'client', tenant, user, description: 'connection string', expires_in_s: lifetime.seconds() });
    return { outcome, next: () => showOnce(made) };
  }
  confirm(app, { id: 'add', title: `Add a colleague${multiTenant(app.status, [{ tenant }]) ? ` to tenant ${tenant}` : ''}`, yes: 'Add', run },
    labelled('Login name on their computer', name), exists, lifetime.el);
}

/** showRemains is the last step of a removal, because its link can leave the page. @param {App} app @param {Colleague} colleague @param {Api.TokenRevokeResponse} removal */
function showRemains(app, { tenant, user }, { policy_note: named, sign_in_note: signIn, namesake_note: namesakes, created_note: created }) {
  if (!named && !signIn && !namesakes && !created) return;
  const dialog = modal('remains', `What remains of ${user}`,
    named && h('p', null, `${named} `, h('a', { href: linkTo(app, 'policy', { tenant }), text: 'Open the policy' })),
    ...[signIn, namesakes, created].map((text) => text && h('p', { text })),
    h('div', { class: 'buttons' }, button('Close', () => dialog.close())));
}

/** @param {App} app @param {Colleague} colleague */
function remove(app, colleague) {
  const { tenant, user } = colleague;
  /** @type {Api.TokenRevokeResponse | undefined} the preview of the attempt that may have revoked the tokens */
  let attempt;
  /** @type {Api.TokenRevokeResponse} */
  let check;

  /** @param {AbortSignal} signal */
  async function load(signal) {
    check = await post('/v1/tokens/revoke/check', { tenant, user }, signal);
    const { preview, revoked } = check;
    return {
      final: [
        revoked.some((t) => !t.tenant) && `${user} has an access token for all tenants, and so loses access to the other tenants too.`,
        revoked.length > 0 && 'These access tokens are revoked, and the programs that use them lose their seats. This cannot be undone.',
      ],
      preview,
      warnings: [check.created_note ?? ''],
      notes: [check.namesake_note, check.policy_note, check.sign_in_note],
      body: [facts({
        Tenant: multiTenant(app.status, [{ tenant }]) && tenant,
        'Access tokens': revoked.map((t) => `${t.id} (${t.role}${t.tenant ? '' : ', all tenants'})`).join(', ') || (attempt ? 'already revoked' : 'none that you may revoke'),
      })],
    };
  }

  /** freeSeats offers to free the user's seats in one tenant after the other. @param {string[]} tenants @param {string} outcome @param {() => void} last */
  function freeSeats([first, ...rest], outcome, last) {
    afterwards(revokeAll(app, { tenant: first, user }, outcome), () => (rest.length ? freeSeats(rest, outcome, last) : last()));
  }

  async function run() {
    if (check.revoked.length) attempt = check;
    const sent = await post('/v1/tokens/revoke', { tenant, user });
    const removal = sent.revoked.length ? sent : attempt ?? sent;
    const others = removal.remaining ? `. ${user} still has ${plural(removal.remaining, 'access token')} that only an admin can revoke` : '';
    const done = removal.revoked.length ? `Revoked ${plural(removal.revoked.length, 'access token')} of ${user}` : `No access token of ${user} was left to revoke`;
    const outcome = done + others;
    const tenants = new Set([tenant, ...attempt?.preview?.impacts.flatMap((impact) => impact.named.map((x) => x.tenant)) ?? []]);
    return { outcome, next: () => freeSeats([...tenants], `${outcome}.`, () => showRemains(app, colleague, removal)) };
  }
  confirm(app, { id: 'remove', title: `Remove ${user}?`, yes: 'Remove', danger: true, load, run },
    h('p', { text: 'If the user holds seats, you can free them at once in the next step.' }));
}

/** @param {Colleague} c */
const scopeOf = (c) => (c.tokens.every((t) => t.tenant) ? c.tenant : 'all tenants');

/** expiryOf returns when a colleague's last access token expires. @param {Colleague} c */
function expiryOf({ tokens }) {
  if (tokens.every((t) => t.expired)) return 'expired';
  return tokens.some((t) => !t.expires) ? 'never' : when(tokens.map((t) => t.expires).toSorted().at(-1) ?? '');
}

/** @param {App} app @param {() => string} query */
export function colleagues(app, query) {
  /** @type {Table<Colleague>} */
  const table = new Table('Colleagues', [
    userColumn(app),
    { name: 'Tenant', kind: 'tenant', text: scopeOf, shown: (all) => all.some((c) => scopeOf(c) !== app.oneTenant) },
    { name: 'Roles', text: (c) => [...new Set(c.tokens.map((t) => t.role))].join(', ') },
    { name: 'Access tokens', kind: 'num', text: (c) => number(c.tokens.length) },
    { name: 'Access expires', text: expiryOf },
    actionColumn('Remove…', { shown: () => true, label: (c) => `Remove colleague ${c.user}`, run: (c) => remove(app, c) }),
  ], { key: (c) => `${c.tenant}/${c.user}` });
  /** @type {Colleague[]} */
  let all = [];

  /** @param {Api.TokenListResponse} answer */
  function draw(answer) {
    const { tokens } = answer;
    const tenantOf = (/** @type {Api.AccessToken} */ t) => t.tenant || app.oneTenant;
    all = [...grouped(tokens.filter((t) => t.user), (t) => `${tenantOf(t)}/${foldName(t.user)}`).values()].map((own) => ({ tenant: tenantOf(own[0]), user: own[0].user, tokens: own }));
    const matching = all.filter((c) => matches(query(), c.user, c.tenant)).toSorted((a, b) => byName(a.user, b.user));
    table.set(matching, SHOWN);
    const none = all.length || answer.users_without_tenant ? 'No results.' : 'No user has a personal access token yet.';
    const shown = matching.length > SHOWN ? `Showing the first ${SHOWN}. Use the search to find others.` : '';
    return `${matching.length ? shown : none} ${unlisted(answer)}`.trim();
  }
  const list = reader(app, { call: 'GET /v1/tokens', ask: (signal) => listTokens(app, signal), draw }, table.el);
  const el = card('Colleagues', button('Add colleague…', () => add(app, () => all), 'main'), list.el);
  el.hidden = !app.frame.who.enforced;
  return { el, load: () => app.frame.who.enforced && list.load() };
}
