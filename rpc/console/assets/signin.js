// Sign-in with an access token or with single sign-on (OpenID Connect), and sign-out.
import { h, setText } from './dom.js';
import { get, post, token } from './api.js';
import { guard, lock } from './dialog.js';

// PENDING is the sessionStorage key that holds the sign-in state while the user is at the identity provider.
const PENDING = 'seatkeeper-signin';
const redirect = new URL('.', location.href).href;

/** @param {unknown} err */
const failure = (err) => `Sign-in failed: ${err instanceof Error ? err.message : err}.`;

async function goToProvider() {
  const { url, state, verifier } = await post('/v1/signin/start', { redirect_uri: redirect });
  sessionStorage.setItem(PENDING, JSON.stringify({ state, verifier, page: location.href }));
  location.assign(url);
}

// finishSignIn exchanges the authorization code in the URL, if there is one, for an access token. It removes the code
// from the URL.
async function finishSignIn() {
  const answer = new URLSearchParams(location.search);
  if (!answer.has('state')) return;
  const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? '{}');
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, '', pending.page ?? redirect);
  if (pending.state !== answer.get('state')) throw new Error('this sign-in was not started in this tab; try again');
  if (answer.has('error')) throw new Error(`the identity provider reported: ${answer.get('error_description') || answer.get('error')}`);
  const { secret } = await post('/v1/signin/finish', { redirect_uri: redirect, code: answer.get('code') ?? '', verifier: pending.verifier });
  token.set(secret);
}

// Wait for the sign-in to finish, so that the page starts with the access token and at its original URL.
const failed = await finishSignIn().then(() => '', failure);

// Reload when another tab signs in or out, so that data loaded with the previous access token does not stay on
// screen.
token.onChange(() => location.reload());

export async function signOut() {
  const revoked = post('/v1/signout', {}); // sent before the access token is cleared
  token.set('');
  sessionStorage.clear(); // the next person must not find the edits of a policy
  await revoked.catch(() => {}); // without a leader, the access token stays valid until it expires, but this browser has deleted it
  location.reload();
}

/**
 * advice explains what to do about a rejected access token.
 * @param {string} message
 * @param {number} status
 */
const advice = (message, status) => (status === 403
  ? `This access token cannot view the dashboard: ${message}. Ask an administrator for another one. To check a token’s role, run: seatkeeper token whoami.`
  : `The access token was rejected: ${message}. Paste the complete connection string (skc_…) or access token (skt_…), or ask an administrator for a new one.`);

/** ownTenant returns the user's tenant if the URL names another one, and '' otherwise. */
async function ownTenant() {
  const named = new URLSearchParams(location.search).get('tenant');
  const own = named ? await get('/v1/whoami', {}).then((who) => who.tenant, () => '') : '';
  return own === named ? '' : own;
}

/**
 * signIn creates the dialog that is shown when the server requires an access token.
 * @param {(token: string) => void} enter
 */
export function signIn(enter) {
  const field = h('input', {
    type: 'password', id: 'token', autocomplete: 'current-password', required: true, spellcheck: 'false',
    pattern: '\\s*[ -~]+\\s*', title: 'A connection string starts with skc_, and an access token with skt_', // an HTTP header can carry only ASCII
  });
  const wrong = h('p', { class: 'error', role: 'alert' });
  const submit = h('button', { type: 'submit', class: 'main', text: 'Sign in' });
  const asPerson = h('button', { type: 'button', id: 'provider', class: 'main' });
  const offer = h('p', { class: 'muted', text: 'To see your own seats, paste the connection string that you got from your administrator. To manage licenses, paste your access token.' });
  const form = h('form', { method: 'dialog' }, h('h2', { id: 'door-title', text: 'Sign in' }), offer,
    h('input', { type: 'text', autocomplete: 'username', value: 'seatkeeper', hidden: true }), h('label', { for: 'token' }, h('span', { text: 'Connection string or access token' }), field), wrong,
    h('p', { class: 'muted', text: 'You will stay signed in on this browser. On a shared computer, sign out when you are done.' }),
    h('div', { class: 'buttons' }, submit));
  const el = h('dialog', { id: 'door', 'aria-labelledby': 'door-title' }, form);
  guard(el);
  lock(el); // the page is empty until the user signs in
  form.addEventListener('submit', (e) => {
    e.preventDefault();
    if (field.value.trim()) enter(field.value.trim());
  });
  asPerson.addEventListener('click', () => goToProvider().catch((err) => setText(wrong, failure(err))));
  return {
    el,
    /**
     * @param {string} message why the access token was rejected; empty if none was sent
     * @param {number} status
     */
    async open(message, status) {
      const { provider } = await get('/v1/signin', {}).catch(() => ({ provider: '' }));
      if (provider) {
        setText(asPerson, `Sign in with ${provider}`);
        offer.replaceChildren(asPerson);
        setText(submit, 'Sign in with access token');
        submit.classList.remove('main');
      }
      const refused = provider && status === 401 ? 'Your session has expired or the access token is invalid. Sign in again.' : advice(message, status);
      setText(wrong, failed || (message && refused));
      const own = status === 403 && await ownTenant();
      if (own) wrong.replaceChildren('This link is for another tenant. ', h('a', { href: location.pathname, text: `Open the dashboard of your tenant, ${own}` }));
      if (!el.open) el.showModal();
      (provider ? asPerson : field).focus();
    },
  };
}
