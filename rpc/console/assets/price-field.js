// The cell of the renewal report in which a price is entered or removed.
import { h, setAttr, setText, button, report, warning } from './dom.js';
import { joined, money } from './format.js';
import { Problem, convert, pause, post, retried } from './api.js';
import { multiTenant } from './pools.js';
import { confirm } from './dialog.js';
import { differences } from './effects.js';
import { savedField } from './field.js';
/** @import { App } from './app.js' */

/** @typedef {Api.RenewalPool} Pool */

const RELOADS = 5;

/** setProductPrice keeps the product's other fields as they are stored now. @param {Api.Product} product @param {number} price */
async function setProductPrice(product, price) {
  const { tenant } = product;
  const { changes: [{ previous }], preview } = await post('/v1/products', { tenant, products: [product], dry_run: true });
  if (!previous) throw new Problem(0, { message: 'someone else has removed the product' });
  return post('/v1/products', { tenant, products: [{ ...product, features: previous.features, price }], expected_version: preview?.version });
}

/** @param {Api.Price} scope @param {number} price */
async function setScopePrice(scope, price) {
  const request = { tenant: scope.tenant, prices: [{ ...scope, price }] };
  const { preview } = await post('/v1/prices/check', request);
  return post('/v1/prices', { ...request, expected_version: preview?.version });
}

/** setPrice stores a price where the report says that it belongs. @param {Pool} pool @param {number} price */
async function setPrice({ feature, product, price_scope: scope }, price) {
  const stored = await (product ? setProductPrice(product, price) : setScopePrice(/** @type {Api.Price} */ (scope), price));
  const name = [feature, scope?.version, scope?.variant].filter(Boolean).join(' ');
  const correction = product ? '' : ' To correct them too, remove the price first.';
  return `Set the price of ${name} to ${money(price)}${stored.keeps_old_price ? `. Closed months keep the old price.${correction}` : ''}`;
}

/** @param {App} app */
export function priceField(app) {
  const field = h('input', { class: 'price', type: 'text', inputmode: 'decimal', autocomplete: 'off', maxlength: 80 });
  const printed = h('span', { class: 'printed' });
  const remover = button('×', askToRemove, 'quiet');
  /** @type {Pool} */
  let pool;
  const saved = savedField(app, field, 'The price', save);
  const name = () => joined(pool.feature, pool.version, pool.variant, pool.vendor, pool.server, multiTenant(app.status) && pool.tenant);

  /**
   * awaitPrice reloads the report until it has the price. The serving node computes the report from its own state, which
   * can lag behind the leader for a moment.
   * @param {number | undefined} price
   */
  async function awaitPrice(price) {
    for (let i = 0; i < RELOADS && pool.price !== price; i++) {
      await pause(i * 200);
      if (field.isConnected) await app.refresh();
    }
  }

  function askToRemove() {
    const source = /** @type {Api.Price} */ (pool.price_source);
    const request = { tenant: source.tenant, prices: [source], expected_version: '' };
    const removed = [source.feature, source.version, source.variant].filter(Boolean).join(' ');
    /** @param {AbortSignal} signal */
    async function load(signal) {
      const { preview } = await post('/v1/prices/check', request, signal);
      request.expected_version = preview?.version ?? '';
      return preview?.unchanged ? `The price of ${removed} has already been removed` : { body: [differences(preview)] };
    }
    async function run() {
      await retried(() => post('/v1/prices', request));
      awaitPrice(undefined);
      return `Removed the price of ${removed}`;
    }
    confirm(app, { id: 'remove', title: `Remove the price of ${removed} from ${source.vendor}${multiTenant(app.status, [source]) ? ` in tenant ${source.tenant}` : ''}?`, yes: 'Remove price', danger: true, load, run },
      warning('Its past and future prices are removed too, which changes the costs of closed months. To change the price from now on, type the new one instead.'));
  }

  /** @param {string} text */
  async function save(text) {
    const { price } = await convert('price', { text });
    report(await retried(() => setPrice(pool, price)));
    await awaitPrice(price);
  }

  /** @param {Pool} p */
  function update(p) {
    pool = p;
    setAttr(field, 'aria-label', `Annual price per seat of ${name()}`);
    setAttr(remover, 'aria-label', `Remove the price of ${name()}`);
    remover.style.visibility = p.price !== undefined && p.price_source ? '' : 'hidden';
    setText(printed, p.price === undefined ? '' : money(p.price));
    saved.set(String(p.price ?? ''));
  }
  return { el: h('span', { class: 'price-cell' }, field, printed, remover, saved.mark), update };
}
