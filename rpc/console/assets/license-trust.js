// The dialog in which an admin trusts a vendor's public key, so that the cluster accepts the vendor's licenses.
import { h, button, labelled, warning } from './dom.js';
import { Problem, post } from './api.js';
import { confirm } from './dialog.js';
/** @import { App } from './app.js' */

const MAX_BYTES = 4096; // a key is much shorter

/** readKey decodes a key file, which a Windows tool may have saved as UTF-16. @param {File} file */
async function readKey(file) {
  if (file.size > MAX_BYTES) throw new Problem(0, { message: `${file.name} is too large to be a public key; choose the vendor’s .verifier.key file` });
  const bytes = new Uint8Array(await file.arrayBuffer().catch(() => { throw new Problem(0, { message: `${file.name} cannot be read` }); }));
  const encoding = { 0xff: 'utf-16le', 0xfe: 'utf-16be' }[bytes[0]] ?? 'utf-8';
  return new TextDecoder(encoding).decode(bytes);
}

/** @param {App} app @param {() => unknown} next */
function trust(app, next) {
  const file = h('input', { type: 'file', id: 'key-file' });
  const pasted = h('input', { id: 'key-text', autocomplete: 'off', spellcheck: 'false', maxlength: MAX_BYTES, placeholder: 'acme+1a2b3c4d+…' });
  // Only the field that was used last holds a key.
  file.addEventListener('change', () => { pasted.value = ''; });
  pasted.addEventListener('input', () => { file.value = ''; });
  async function run() {
    const key = file.files?.length ? await readKey(file.files[0]) : pasted.value;
    if (!key.trim()) throw new Problem(0, { message: 'there is no key; choose the key file, or paste the key' });
    if (key.includes('PRIVATE+KEY+')) throw new Problem(0, { message: 'this is a private signing key, so it was not sent; use the vendor’s public key, which is in the .verifier.key file' });
    const added = await post('/v1/trusted-keys', { key });
    return { outcome: `The key ${added.key?.id} is ${added.unchanged ? 'already' : 'now'} trusted`, next };
  }
  confirm(app, { id: 'trust', title: 'Trust a vendor’s key?', yes: 'Trust key', run },
    labelled('Public key file', file), labelled('Or paste the public key', pasted),
    warning('The cluster will accept every license that is signed with this key, for all tenants. Make sure that the key came from the vendor.'));
}

/** @param {App} app @param {() => unknown} next is called once a key is trusted */
export const trustButton = (app, next) => button('Trust a key…', () => trust(app, next));
