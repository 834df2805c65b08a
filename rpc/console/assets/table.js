// Tables that are defined by their columns, sort on a header click and copy to the clipboard as rows.
import { h, setText, setAttr, button, labelled, Rows } from './dom.js';
import { UNKNOWN, byName } from './format.js';
import { asText } from './csv.js';
/** @import { Part } from './dom.js' */

/**
 * @template T
 * @typedef {object} Column
 * @property {string} name
 * @property {string} [kind] CSS classes for the column's cells
 * @property {(item: T) => string} [text]
 * @property {(item: T) => string} [detail] secondary text, shown in gray after the main text
 * @property {(item: T) => string} [link] the URL that the text links to
 * @property {(item: T) => string} [hint] the tooltip
 * @property {(item: T) => string | false} [level] the severity, which sets the text color
 * @property {() => Part<T>} [make] creates custom content for a cell
 * @property {(items: T[]) => boolean} [shown]
 * @property {boolean} [optional] hides the column if it is empty in every row
 * @property {boolean} [under] shows the value under the row's name, because most rows have none
 * @property {string} [by] the column's sort key
 * @property {(item: T) => string | number} [value] the value to sort by, unless the server sorts
 */

const LONG_NAME = 16; // characters

/** @template T @param {Column<T>} column @param {number} index @param {Part<T>} [part] custom content @returns {Part<T>} */
function cell(column, index, part) {
  const el = column.under ? h('small') : h('td', { class: index ? column.kind : 'first' });
  el.dataset.label = index ? column.name : '';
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
      setText(text, main || '–');
      setText(detail, more && ` ${more}`);
      setAttr(text, 'href', column.link?.(item) || null);
      setAttr(el, 'data-level', column.level?.(item) || null);
      setAttr(el, 'data-none', !main && !more);
      setAttr(el, 'data-long', el.textContent.length > LONG_NAME);
      setAttr(el, 'data-unknown', main === UNKNOWN);
      setAttr(el, 'title', column.hint?.(item));
    },
  };
}

/** fillRow puts cells into a row, and the values without a column of their own into the first cell. @param {Element} tr @param {Element[]} parts */
function fillRow(tr, parts) {
  parts[0].append(...parts.filter((el) => el.matches('small')));
  tr.replaceChildren(...parts.filter((el) => !el.matches('small')));
  return tr;
}

/** @template T */
export class Table {
  by = '';
  turned = false;
  /** @type {Map<Column<T>, HTMLElement>} */
  heads = new Map();

  /**
   * @param {string} label @param {Column<T>[]} columns
   * @param {{key?: (item: T, index: number) => string, sorted?: () => void}} [options] sorted is called when the sort order changes
   */
  constructor(label, columns, { key = (_, i) => String(i), sorted } = {}) {
    this.columns = columns;
    this.rows = new Rows(h('tbody'), key, () => this.row());
    this.sorted = sorted;
    this.table = h('table');
    // The phone layout has no column headers to click, so it uses a menu for sorting.
    this.orders = h('select');
    this.orders.addEventListener('change', () => this.sort(this.orders.value.slice(1), this.orders.value[0] === '-'));
    this.el = h('div', { class: 'scroll', tabindex: '0', role: 'group', 'aria-label': label, hidden: true },
      sorted && h('div', { class: 'orders' }, labelled('Sort by', this.orders)), this.table);
    new ResizeObserver(() => requestAnimationFrame(() => this.fit())).observe(this.el);
  }

  // fit lets long names wrap if the table is too wide without that.
  fit() {
    this.el.classList.remove('tight');
    this.el.classList.toggle('tight', this.el.scrollWidth > this.el.clientWidth);
  }

  /** @param {string} by @param {boolean} turned */
  sort(by, turned) {
    Object.assign(this, { by, turned });
    this.sorted?.();
  }

  /** restore reads the sort order from the URL. @param {URLSearchParams} params */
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
      return typeof x === 'string' ? byName(x, String(y)) : x - Number(y) || 0;
    });
  }

  /** set sorts the items and shows them, up to the given limit. @param {T[]} items */
  set(items, most = Infinity) {
    const columns = this.columns.filter((c) => (c.optional ? items.some((x) => c.text?.(x)) : c.shown?.(items) ?? true));
    if (items.length && (columns.length !== this.heads.size || columns.some((c) => !this.heads.has(c)))) this.build(columns);
    this.rows.set(this.ordered(items).slice(0, most));
    for (const [c, th] of this.heads) setAttr(th, 'aria-sort', c.by === this.by && (this.turned ? 'descending' : 'ascending'));
    this.orders.value = this.by && (this.turned ? '-' : '+') + this.by;
    this.el.hidden = !items.length;
    this.fit();
  }

  /**
   * head creates a column header. The first click sorts, the second reverses the order and the third restores the
   * default.
   * @param {Column<T>} column
   */
  head({ name, kind, by }) {
    const click = () => (by && this.by !== by ? this.sort(by, false) : this.sort(this.turned ? '' : this.by, !this.turned));
    return h('th', { scope: 'col', class: kind }, by && this.sorted ? button(name, click, 'sort') : h('span', { class: !name && 'unseen', text: name || 'Action' }));
  }

  /** @param {Column<T>[]} columns */
  build(columns) {
    if (this.table.contains(document.activeElement)) this.el.focus({ preventScroll: true });
    this.heads = new Map(columns.map((c) => [c, c.under ? h('small', { hidden: true, text: c.name }) : this.head(c)]));
    this.table.replaceChildren(h('thead', null, fillRow(h('tr'), [...this.heads.values()])), this.rows.parent);
    this.orders.replaceChildren(new Option('Default order', ''),
      ...columns.flatMap((c) => (c.by ? [new Option(`${c.name} ↑`, `+${c.by}`), new Option(`${c.name} ↓`, `-${c.by}`)] : [])));
  }

  /** row keeps its custom content when the columns change, because that can be a field with unsaved text. @returns {Part<T>} */
  row() {
    const el = h('tr');
    /** @type {Map<Column<T>, Part<T> | undefined>} */
    const custom = new Map();
    /** @type {Part<T>[]} */
    let cells = [];
    /** @type {unknown} */
    let layout;
    const update = (/** @type {T} */ item) => {
      if (layout !== this.heads) {
        layout = this.heads;
        for (const c of this.heads.keys()) if (!custom.has(c)) custom.set(c, c.make?.());
        cells = [...this.heads.keys()].map((c, i) => cell(c, i, custom.get(c)));
        fillRow(el, cells.map((c) => c.el));
      }
      for (const c of cells) c.update(item);
    };
    return { el, update };
  }
}

/**
 * actionColumn creates a column with a button in each row for which offered returns true. label returns the button's
 * name for screen readers.
 * @template T @param {string} text @param {{shown(): boolean, offered?(item: T): boolean, label(item: T): string, run(item: T): unknown, kind?: string}} action
 * @returns {Column<T>}
 */
export function actionColumn(text, { shown, offered = () => true, label, run, kind = 'quiet kill' }) {
  const make = () => {
    /** @type {T} */
    let current;
    const el = button(text, () => run(current), kind);
    return { el, update(/** @type {T} */ item) { current = item; el.hidden = !offered(item); setAttr(el, 'aria-label', label(item)); } };
  };
  return { name: '', kind: 'act', shown, make };
}

/**
 * copyRows copies the selected cells as tab-separated rows for a spreadsheet. By default, the browser would start a
 * new line at each bar or chart.
 * @param {ClipboardEvent} event
 */
export function copyRows(event) {
  const selection = getSelection();
  const range = selection?.rangeCount === 1 ? selection.getRangeAt(0) : null;
  const around = range?.commonAncestorContainer;
  if (!range || !(around instanceof Element) || around.closest('td, th')) return;
  // Copy a date and its remark as separate fields, so that a spreadsheet recognizes the date. Each value under a name is a field too.
  const fields = (/** @type {Element} */ c) => [...(c.matches('td.ends:last-child') ? c.querySelectorAll('span > span') : c.children)];
  const lines = [...around.closest('.card')?.querySelectorAll('tr') ?? []]
    .map((tr) => [...tr.cells].filter((c) => range.intersectsNode(c) && !c.matches('.act, .wide, .day')))
    .filter((cells) => cells.length)
    .map((cells) => cells.flatMap(fields).map((c) => asText((c.querySelector('input')?.value ?? c.textContent).replace(/\s+/g, ' ').trim())).join('\t'));
  if (!lines.length) return;
  event.clipboardData?.setData('text/plain', lines.join('\n'));
  event.preventDefault();
}
