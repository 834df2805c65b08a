// The cell of the renewal report in which a price is entered or removed.
import { h, setAttr, setText, button, report, warning } from './dom.js';
import { joined, money } from './format.js';
import { convert, get, pause, post, retried } from './api.js';
import { grouped, multiTenant, productKey } from './pools.js';
import { confirm } from './dialog.js';
import { savedField } from './field.js';
/** @import { App } from './app.js' */

/** @typedef {Api.RenewalPool} Pool */

const RELOADS = 5;

/** productOf returns the product that a row stands for, if any. @param {Pool} pool */
async function productOf({ tenant, vendor, feature, features, server }) {
  if (!features.length) return undefined;
  const named = (await get('/v1/products', { tenant })).products.filter((p) => p.vendor === vendor && p.name === feature);
  return named.find((p) => p.server && server.includes(p.server)) ?? named.find((p) => !p.server) ?? named[0];
}

/**
 * setPrice stores the price of a row, or removes it. If a feature has only one licensed version or edition, the price is
 * stored for all of them, so that it still applies after an upgrade.
 * @param {Pool} pool @param {Pool[]} pools @param {number | undefined} price
 */
async function setPrice(pool, pools, price) {
  const { tenant, vendor, feature } = pool;
  const product = await productOf(pool);
  if (product?.price !== undefined && price === undefined) return `The price of ${feature} stays. To remove it, remove the product and import it again.`;
  if (product && price !== undefined) {
    await post('/v1/products', { tenant, products: [{ ...product, seats: undefined, price, seat_history: [], price_history: [] }] });
    return `Set the price of ${feature} to ${money(price)}`;
  }
  const own = (await get('/v1/prices', { tenant })).prices.filter((p) => productKey(p) === productKey(pool));
  const rows = grouped(pools, productKey).get(productKey(pool)) ?? [];
  const specific = (/** @type {'version' | 'variant'} */ field) => {
    const several = rows.some((p) => p[field] !== pool[field]);
    return own.some((p) => p[field] === pool[field]) || (several && price !== undefined) ? pool[field] : '';
  };
  const [version, variant] = [specific('version'), specific('variant')];
  await post('/v1/prices', { tenant, prices: [{ tenant: '', vendor, feature, version, variant, price, history: [] }] });
  const name = [feature, version, variant].filter(Boolean).join(' ');
  if (price === undefined) return `Removed the price of ${name}`;
  const stored = (await get('/v1/prices', { tenant })).prices.find((p) => productKey(p) === productKey(pool) && p.version === version && p.variant === variant);
  const corrected = own.some((p) => p.version === version && p.variant === variant) && stored?.history[0]?.current;
  const closedMonths = pool.price === undefined || corrected ? '' : '. Closed months keep the old price. To correct them too, remove the price first.';
  return `Set the price of ${name} to ${money(price)}${closedMonths}`;
}

/** @param {App} app @param {() => Pool[]} pools */
export function priceField(app, pools) {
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
    async function run() {
      const outcome = await retried(() => setPrice(pool, pools(), undefined));
      awaitPrice(undefined);
      return outcome;
    }
    confirm(app, { id: 'remove', title: `Remove the price of ${name()}?`, yes: 'Remove price', danger: true, run },
      warning('Its past and future prices are removed too, which changes the costs of closed months. To change the price from now on, type the new one instead.'));
  }

  /** @param {string} text */
  async function save(text) {
    const { price } = await convert('price', { text });
    report(await retried(() => setPrice(pool, pools(), price)));
    await awaitPrice(price);
  }

  /** @param {Pool} p */
  function update(p) {
    pool = p;
    setAttr(field, 'aria-label', `Annual price per seat of ${name()}`);
    setAttr(remover, 'aria-label', `Remove the price of ${name()}`);
    remover.style.visibility = p.price === undefined ? 'hidden' : '';
    setText(printed, p.price === undefined ? '' : money(p.price));
    saved.set(String(p.price ?? ''));
  }
  return { el: h('span', { class: 'price-cell' }, field, printed, remover, saved.mark), update };
}
