// The cells of the renewal report in which a price is entered or removed, and in which a product is marked as named.
import { h, setAttr, setText, button, report } from './dom.js';
import { joined, money, some } from './format.js';
import { Problem, convert, pause, post, retried } from './api.js';
import { grouped, multiTenant } from './pools.js';
import { confirm } from './dialog.js';
import { savedField } from './field.js';
/** @import { App } from './app.js' */

/** @typedef {Api.RenewalPool} Pool */

const RELOADS = 5;

/** changeProduct keeps the product's other fields as they are stored now. @param {Api.Product} shown @param {{price?: number, named?: boolean}} change */
async function changeProduct(shown, change) {
  const { tenant } = shown;
  const product = { ...shown, named: undefined };
  const { changes: [{ previous }], preview } = await post('/v1/products', { tenant, products: [product], dry_run: true });
  if (!previous || previous.ended) throw new Problem(0, { message: 'someone else has removed the product' });
  return post('/v1/products', { tenant, products: [{ ...product, features: previous.features, ...change }], expected_version: preview?.version });
}

/** @param {Api.Price} scope @param {number} price */
async function setScopePrice(scope, price) {
  const request = { tenant: scope.tenant, prices: [{ ...scope, price }] };
  const { preview } = await post('/v1/prices/check', request);
  return post('/v1/prices', { ...request, expected_version: preview?.version });
}

/** setPrice stores a price where the report says that it belongs. @param {Pool} pool @param {number} price @param {string} servers */
async function setPrice({ feature, product, price_scope: scope }, price, servers) {
  const stored = await (product ? changeProduct(product, { price }) : setScopePrice(/** @type {Api.Price} */ (scope), price));
  const name = [feature, scope?.version, scope?.variant, servers].filter(Boolean).join(' ');
  const correction = product ? '' : ' To correct them too, erase the price first.';
  return `Set the price of ${name} to ${money(price)}${stored.keeps_old_price ? `. Closed months keep the old price.${correction}` : ''}`;
}

/** priced returns a row, or each of its versions if they have their own prices. @param {Pool} p @returns {Pool[]} */
const priced = (p) => (p.versions.length ? p.versions.map(({ price, price_scope, price_source }) => (
  { ...p, price, price_scope: price_scope ?? undefined, price_source, version: price_scope?.version ?? '', variant: price_scope?.variant ?? '' })) : [p]);

// sharedPrices finds the rows that one price applies to, because a price does not name a server.
export function sharedPrices() {
  const keyOf = (/** @type {Pool} */ p) => JSON.stringify(p.price_scope);
  /** @type {Map<string, Pool[]>} */
  let groups = new Map();
  return {
    set(/** @type {Pool[]} */ rows) { groups = grouped(rows.flatMap(priced).filter((p) => p.price_scope), keyOf); },
    /** serversOf returns the servers that share the price of a row, in the table's order. It is empty if the price is the row's own. @param {Pool} p */
    serversOf(p) {
      const servers = [...new Set(groups.get(keyOf(p))?.map((q) => q.server))];
      return servers.length > 1 ? servers : [];
    },
  };
}

/** @typedef {ReturnType<typeof sharedPrices>} Shared */

const serverText = (/** @type {string} */ server) => server || '(no server)';

/** priceCell has a field for each version of a row whose versions have their own prices. @param {App} app @param {Shared} shared */
export function priceCell(app, shared) {
  const el = h('span');
  /** @type {ReturnType<typeof priceField>[]} */
  let fields = [];
  let shown = '';

  /** @param {Pool} p */
  function update(p) {
    const pools = priced(p);
    const labels = p.versions.length ? pools.map((v) => joined(v.version, v.variant)) : [];
    if (!fields.length || shown !== labels.join()) {
      shown = labels.join();
      fields = pools.map(() => priceField(app, shared));
      el.replaceChildren(...fields.map((f, i) => (labels.length ? h('div', null, h('small', { text: `${labels[i]} ` }), f.el) : f.el)));
    }
    for (const [i, f] of fields.entries()) f.update(pools[i]);
  }
  return { el, update };
}

/** namedBox marks a product as having seats for named users. @param {App} app */
export function namedBox(app) {
  const box = h('input', { type: 'checkbox' });
  /** @type {Api.Product | undefined} */
  let product;

  box.addEventListener('click', (e) => {
    e.preventDefault(); // the box shows what is stored
    const chosen = /** @type {Api.Product} */ (product);
    const named = !chosen.named;
    const kind = named ? 'named' : 'floating';
    async function run() {
      const { changes: [stored] } = await retried(() => changeProduct(chosen, { named }));
      if (Boolean(stored.product?.named) !== named) throw new Problem(0, { message: 'the cluster must be upgraded first' });
      return `Marked the seats of ${chosen.name} as ${kind}`;
    }
    confirm(app, { id: 'named', title: `Mark the seats of ${chosen.name} as ${kind}?`, yes: `Mark as ${kind}`, run },
      h('p', { text: 'The report recommends no number of named seats, because concurrent use does not show how many people need one.' }));
  });

  /** @param {Pool} p */
  function update(p) {
    ({ product } = p);
    box.hidden = !product;
    box.checked = Boolean(product?.named);
    setAttr(box, 'aria-label', `${joined(p.feature, p.vendor, p.server)} has named seats`);
  }
  return { el: box, update };
}

/** priceField is editable only in the first of the rows that share a price. @param {App} app @param {Shared} shared */
function priceField(app, shared) {
  const field = h('input', { class: 'price', type: 'text', inputmode: 'decimal', autocomplete: 'off', maxlength: 80 });
  const printed = h('span', { class: 'printed' });
  const scope = h('span', { class: 'shared' });
  const remover = button('×', askToRemove, 'quiet');
  /** @type {Pool} */
  let pool;
  const saved = savedField(app, field, 'The price', save);
  const servers = () => some(shared.serversOf(pool).map(serverText));
  const name = () => joined(pool.feature, pool.version, pool.variant, pool.vendor, servers() || pool.server, multiTenant(app.status) && pool.tenant);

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
    const { tenant, vendor, feature, version, variant } = source;
    const erase = h('input', { type: 'checkbox', id: 'erase' });
    const end = { tenant, vendor, feature, version, variant };
    const removed = [source.feature, source.version, source.variant].filter(Boolean).join(' ');
    /** @param {AbortSignal} signal */
    async function load(signal) {
      const { preview } = await (erase.checked ? post('/v1/prices/check', { tenant, prices: [source] }, signal)
        : post('/v1/prices/end', { ...end, dry_run: true }, signal));
      if (preview?.unchanged) return `The price of ${removed} has been removed`;
      if (erase.checked) return { preview, final: ['Its past prices are erased too, which changes the costs of closed months.'] };
      return { preview, body: [h('p', { text: 'The price ends today, and closed months keep it.' })] };
    }
    /** @param {import('./dialog.js').Loaded} loaded */
    async function run({ preview }) {
      if (erase.checked) await retried(() => post('/v1/prices', { tenant, prices: [source], expected_version: preview?.version }));
      else await retried(() => post('/v1/prices/end', { ...end, expected_version: preview?.version }));
      awaitPrice(undefined);
      return `Removed the price of ${removed}`;
    }
    confirm(app, { id: 'remove', title: `Remove the price of ${removed} from ${source.vendor}${multiTenant(app.status, [source]) ? ` in tenant ${source.tenant}` : ''}?`, yes: 'Remove price', danger: true, inputs: [erase], load, run },
      h('label', { class: 'option' }, erase, 'Also erase it from closed months'));
  }

  /** @param {string} text */
  async function save(text) {
    const { price } = await convert('price', { text });
    report(await retried(() => setPrice(pool, price, servers() && `on ${servers()}`)));
    await awaitPrice(price);
  }

  /** @param {Pool} p */
  function update(p) {
    pool = p;
    setAttr(field, 'aria-label', `Annual price per seat of ${name()}`);
    setAttr(remover, 'aria-label', `Remove the price of ${name()}`);
    const [first = p.server] = shared.serversOf(p);
    field.hidden = remover.hidden = first !== p.server;
    setText(scope, field.hidden ? `same as on ${serverText(first)}` : servers() && `for ${servers()}`);
    remover.style.visibility = p.price !== undefined && p.price_source ? '' : 'hidden';
    setText(printed, p.price === undefined ? '' : money(p.price));
    saved.set(String(p.price ?? ''));
  }
  return { el: h('span', { class: 'price-cell' }, field, printed, remover, scope, saved.mark), update };
}
