// Signing in, by a token or by OpenID Connect, and signing out.
import { h, say } from './dom.js';
import { get, post, token } from './api.js';

// PENDING is where a tab keeps its sign-in while the person is at the provider.
const PENDING = 'seatkeeper-signin';
const redirect = `${location.origin}/ui/`;

/** @param {unknown} err */
const failure = (err) => `You are not signed in: ${err instanceof Error ? err.message : err}.`;

async function goToProvider() {
  const { url, state, verifier } = await post('/v1/signin/start', { redirect_uri: redirect });
  sessionStorage.setItem(PENDING, JSON.stringify({ state, verifier, page: location.href }));
  location.assign(url);
}

// finishSignIn takes the provider's answer out of the address, if there is one, and gets the token.
async function finishSignIn() {
  const answer = new URLSearchParams(location.search);
  if (!answer.has('state')) return;
  const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? '{}');
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, '', pending.page ?? redirect);
  if (pending.state !== answer.get('state')) throw new Error('this sign-in did not begin in this tab; try again');
  if (answer.has('error')) throw new Error(`the provider says ${answer.get('error_description') || answer.get('error')}`);
  const { secret } = await post('/v1/signin/finish', { redirect_uri: redirect, code: answer.get('code') ?? '', verifier: pending.verifier });
  token.set(secret);
}

// The page waits for this, so that it starts with the token and at its own address.
const failed = await finishSignIn().then(() => '', failure);

// What one token showed must not stay under another one, or under none.
token.onChange(() => location.reload());

export async function signOut() {
  const revoked = post('/v1/signout', {}); // takes the token along
  token.set('');
  await revoked.catch(() => {}); // without a leader it lasts until it expires, but this browser has forgotten it
  location.reload();
}

/**
 * What to do about a token that is refused.
 * @param {string} message
 * @param {number} status
 */
const advice = (message, status) => (status === 403
  ? `This token may not look here: ${message}. Use one with the role viewer or operator; whoami shows what a token may do: seatkeeper token whoami.`
  : `The token was refused: ${message}. Paste the whole token, as it was shown when it was made (skt_…), or ask an admin for another one: seatkeeper token create --role viewer.`);

/**
 * The dialog that is shown when the server asks for a token.
 * @param {(token: string) => void} enter
 */
export function signIn(enter) {
  const field = h('input', {
    type: 'password', id: 'token', autocomplete: 'current-password', required: true, spellcheck: 'false',
    pattern: '\\s*[ -~]+\\s*', title: 'A token begins with skt_', // other letters cannot be sent in a header
  });
  const wrong = h('p', { class: 'error', role: 'alert' });
  const submit = h('button', { type: 'submit', class: 'main', text: 'Sign in' });
  const asPerson = h('button', { type: 'button', id: 'provider', class: 'main' });
  const offer = h('p', { class: 'muted', text: 'This cluster asks for a token: one with the role viewer shows, one with the role operator may also make changes.' });
  const form = h('form', { method: 'dialog' }, h('h2', { id: 'door-title', text: 'Sign in' }), offer,
    h('input', { type: 'text', autocomplete: 'username', value: 'seatkeeper', hidden: true }), h('label', { for: 'token' }, h('span', { text: 'Token' }), field), wrong,
    h('p', { class: 'muted', text: 'This browser remembers the sign-in. On a shared computer, sign out when you are done.' }),
    h('div', { class: 'buttons' }, submit));
  const el = h('dialog', { id: 'door', 'aria-labelledby': 'door-title' }, form);
  el.addEventListener('cancel', (e) => e.preventDefault()); // there is nothing behind it
  form.addEventListener('submit', (e) => {
    e.preventDefault();
    if (field.value.trim()) enter(field.value.trim());
  });
  asPerson.addEventListener('click', () => goToProvider().catch((err) => say(wrong, failure(err))));
  return {
    el,
    /**
     * @param {string} message why the token was refused; empty if there was none
     * @param {number} status
     */
    async open(message, status) {
      const { provider } = await get('/v1/signin', {}).catch(() => ({ provider: '' }));
      if (provider) {
        say(asPerson, `Sign in with ${provider}`);
        offer.replaceChildren(asPerson);
        say(submit, 'Sign in with the token');
        submit.classList.remove('main');
      }
      const refused = provider && status === 401 ? 'Your sign-in has ended, or the token is not valid. Sign in again.' : advice(message, status);
      say(wrong, failed || (message && refused));
      if (!el.open) el.showModal();
      (provider ? asPerson : field).focus();
    },
  };
}
