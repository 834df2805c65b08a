// Tables: described by their columns, sorted by a click, and copied as rows.
import { h, say, mark, button, labelled, Rows } from './dom.js';
import { asText } from './csv.js';
/** @import { Part } from './dom.js' */

/**
 * @template T
 * @typedef {object} Column
 * @property {string} name
 * @property {string} [kind] classes of its cells
 * @property {(item: T) => string} [text]
 * @property {(item: T) => string} [detail] follows the text, in grey
 * @property {(item: T) => string} [link] where the text leads
 * @property {(item: T) => string} [hint] shown under the pointer
 * @property {(item: T) => string | false} [level] the colour of the text
 * @property {() => Part<T>} [make] fills a cell that is more than text
 * @property {(items: T[]) => boolean} [shown]
 * @property {boolean} [optional] it is left out while no row has a text
 * @property {string} [by] its name as an order
 * @property {(item: T) => string | number} [value] what is compared, unless the server sorts
 */

const collator = new Intl.Collator('en', { numeric: true });

/** @template T @param {Column<T>} column @param {number} index @returns {Part<T>} */
function cell(column, index) {
  const el = h('td', { class: index ? column.kind : 'first', 'data-label': index ? column.name : '' });
  const part = column.make?.();
  if (part) {
    el.append(part.el);
    return { el, update: part.update };
  }
  const text = h(column.link ? 'a' : 'span');
  const detail = h('span', { class: 'muted' });
  el.append(h('span', null, text, detail));
  return {
    el,
    update(item) {
      const [main, more] = [column.text?.(item), column.detail?.(item)];
      say(text, main || '–');
      say(detail, more && ` ${more}`);
      mark(text, 'href', column.link?.(item) || null);
      mark(el, 'data-level', column.level?.(item) || null);
      mark(el, 'data-none', !main && !more);
      mark(el, 'title', column.kind === 'name' ? el.textContent : column.hint?.(item)); // a long one is cut off
    },
  };
}

/** @template T */
export class Table {
  by = '';
  turned = false;
  /** @type {Map<Column<T>, HTMLElement>} */
  heads = new Map();
  /** @type {Rows<T> | undefined} */
  rows;

  /**
   * @param {string} label @param {Column<T>[]} columns
   * @param {{key?: (item: T, index: number) => string, sorted?: () => void}} [options] sorted is called when another order is chosen
   */
  constructor(label, columns, { key = (_, i) => String(i), sorted } = {}) {
    this.columns = columns;
    this.key = key;
    this.sorted = sorted;
    this.table = h('table');
    // A phone shows no column names to click on.
    this.orders = h('select');
    this.orders.addEventListener('change', () => this.sort(this.orders.value.slice(1), this.orders.value[0] === '-'));
    this.el = h('div', { class: 'scroll', tabindex: '0', role: 'group', 'aria-label': label, hidden: true },
      sorted && h('div', { class: 'orders' }, labelled('Sort by', this.orders)), this.table);
  }

  /** @param {string} by @param {boolean} turned */
  sort(by, turned) {
    Object.assign(this, { by, turned });
    this.sorted?.();
  }

  /** restore takes the order that an address names. @param {URLSearchParams} params */
  restore(params) {
    this.by = this.columns.find((c) => c.by === params.get('by'))?.by ?? '';
    this.turned = Boolean(this.by && params.get('turned'));
  }

  params() { return { by: this.by, turned: this.turned ? '1' : '' }; }

  /** @param {T[]} items */
  ordered(items) {
    const value = this.columns.find((c) => c.by === this.by)?.value;
    if (!value) return items;
    return items.toSorted((a, b) => {
      const [x, y] = this.turned ? [value(b), value(a)] : [value(a), value(b)];
      return typeof x === 'string' ? collator.compare(x, String(y)) : x - Number(y) || 0;
    });
  }

  /** set shows the first of the items in the order chosen. @param {T[]} items */
  set(items, most = Infinity) {
    const columns = this.columns.filter((c) => (c.optional ? items.some((x) => c.text?.(x)) : c.shown?.(items) ?? true));
    if (items.length && (columns.length !== this.heads.size || columns.some((c) => !this.heads.has(c)))) this.build(columns);
    this.rows?.set(this.ordered(items).slice(0, most));
    for (const [c, th] of this.heads) mark(th, 'aria-sort', c.by === this.by && (this.turned ? 'descending' : 'ascending'));
    this.orders.value = this.by && (this.turned ? '-' : '+') + this.by;
    this.el.hidden = !items.length;
  }

  /** head: a second click turns the order around, a third ends it. @param {Column<T>} column */
  head({ name, kind, by }) {
    const click = () => (by && this.by !== by ? this.sort(by, false) : this.sort(this.turned ? '' : this.by, !this.turned));
    return h('th', { scope: 'col', class: kind }, by ? button(name, click, 'sort') : name || h('span', { class: 'unseen', text: 'Action' }));
  }

  /** @param {Column<T>[]} columns */
  build(columns) {
    if (this.table.contains(document.activeElement)) this.el.focus({ preventScroll: true });
    const body = h('tbody');
    this.heads = new Map(columns.map((c) => [c, this.head(c)]));
    this.table.replaceChildren(h('thead', null, h('tr', null, [...this.heads.values()])), body);
    this.orders.replaceChildren(new Option('Default order', ''),
      ...columns.flatMap((c) => (c.by ? [new Option(`${c.name} ↑`, `+${c.by}`), new Option(`${c.name} ↓`, `-${c.by}`)] : [])));
    this.rows = new Rows(body, this.key, () => {
      const cells = columns.map(cell);
      return { el: h('tr', null, cells.map((c) => c.el)), update(item) { for (const c of cells) c.update(item); } };
    });
  }
}

/**
 * actionColumn has a button in each row where it is offered; label is its name for screen readers.
 * @template T @param {string} text @param {{shown(): boolean, offered?(item: T): boolean, label(item: T): string, run(item: T): unknown}} action
 * @returns {Column<T>}
 */
export function actionColumn(text, { shown, offered = () => true, label, run }) {
  const make = () => {
    /** @type {T} */
    let meant;
    const el = button(text, () => run(meant), 'quiet kill');
    return { el, update(/** @type {T} */ item) { meant = item; el.hidden = !offered(item); mark(el, 'aria-label', label(item)); } };
  };
  return { name: '', kind: 'act', shown, make };
}

/**
 * copyRows puts selected cells on the clipboard as a spreadsheet reads them. A browser would
 * break the row at each bar or plot.
 * @param {ClipboardEvent} event
 */
export function copyRows(event) {
  const selection = getSelection();
  const range = selection?.rangeCount === 1 ? selection.getRangeAt(0) : null;
  const around = range?.commonAncestorContainer;
  if (!range || !(around instanceof Element) || around.closest('td, th')) return;
  // A sheet reads a date only without the remark below it.
  const fields = (/** @type {Element} */ c) => (c.matches('td.ends:last-child') ? [...c.querySelectorAll('span > span')] : [c]);
  const lines = [...around.closest('.card')?.querySelectorAll('tr') ?? []]
    .map((tr) => [...tr.cells].filter((c) => range.intersectsNode(c) && !c.matches('.act, .wide, .day')))
    .filter((cells) => cells.length)
    .map((cells) => cells.flatMap(fields).map((c) => asText(c.textContent.replace(/\s+/g, ' ').trim())).join('\t'));
  if (!lines.length) return;
  event.clipboardData?.setData('text/plain', lines.join('\n'));
  event.preventDefault();
}
