// DOM helpers. All external data is inserted with textContent. No code in the dashboard parses a string as HTML.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, (event: Event) => unknown>} Listeners */
/** @typedef {Record<string, string | number | boolean | null | undefined | Listeners>} Attributes */
/** @template T @typedef {{el: Element, update(item: T): void}} Part */

const SVG = 'http://www.w3.org/2000/svg';

/** @type {<E extends Element>(el: E, attrs: Attributes | null | undefined, kids: (Child | Child[])[]) => E} */
const fill = (el, attrs, kids) => {
  for (const [name, value] of Object.entries(attrs ?? {})) {
    if (value && typeof value === 'object') for (const [event, fn] of Object.entries(value)) el.addEventListener(event, fn);
    else if (name === 'text') setText(el, value);
    else setAttr(el, name, value === true ? '' : value);
  }
  for (const kid of kids.flat()) if (kid) el.append(kid);
  return el;
};

/**
 * h creates an HTML element, for example h('p', {class: 'x', on: {click: f}}, 'text', child).
 * @type {<K extends keyof HTMLElementTagNameMap>(tag: K, attrs?: Attributes | null, ...kids: (Child | Child[])[]) => HTMLElementTagNameMap[K]}
 */
export const h = (tag, attrs, ...kids) => fill(document.createElement(tag), attrs, kids);

/** s creates an SVG element. @param {string} tag @param {Attributes} attrs @param {Child[]} kids */
export const s = (tag, attrs, ...kids) => fill(document.createElementNS(SVG, tag), attrs, kids);

/** byId finds an element of index.html. @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

// INVISIBLE matches zero-width and bidirectional control characters, which could make one name look like another.
const INVISIBLE = /[\u200b-\u200f\u202a-\u202e\u2060-\u2069\ufeff]/g;

/**
 * setText sets an element's text. It skips unchanged text, so that it does not disturb screen readers or the
 * selection.
 * @param {Element} el @param {unknown} value
 */
export function setText(el, value) {
  const text = String(value ?? '').replace(INVISIBLE, '\ufffd');
  if (el.textContent !== text) el.textContent = text;
}

// POINTER matches a pointer to the manual, such as docs/operate/membership.md#a-node-is-down. It is also a relative URL.
export const POINTER = /\b(docs\/[a-z]+\/[a-z-]+\.md(?:#[a-z0-9_-]+)?)/;

/** setMessage sets an element's text like setText, and replaces its pointers to the manual with links. @param {Element} el @param {unknown} message */
export function setMessage(el, message) {
  const text = String(message ?? '').replace(INVISIBLE, '\ufffd');
  const parts = text.split(POINTER).map((part, i) => (i % 2 ? h('a', { href: part, target: 'manual', text: 'the manual' }) : part));
  const next = fill(/** @type {Element} */ (el.cloneNode()), null, parts);
  if (!next.isEqualNode(el)) el.replaceChildren(...next.childNodes);
}

/**
 * setAttr sets an attribute, or removes it if the value is null, undefined or false.
 * @param {Element} el @param {string} name @param {unknown} value
 */
export function setAttr(el, name, value) {
  if (value === null || value === undefined || value === false) el.removeAttribute(name);
  else if (el.getAttribute(name) !== String(value)) el.setAttribute(name, String(value));
}

/** morph makes an element equal to another, which has no listeners. It reuses nodes, so they keep the focus and their scroll positions. @param {Element} el @param {Element} next */
export function morph(el, next) {
  for (const name of new Set([...el.getAttributeNames(), ...next.getAttributeNames()])) setAttr(el, name, next.getAttribute(name));
  const [old, wanted] = [[...el.childNodes], [...next.childNodes]];
  for (const [i, node] of wanted.entries()) {
    const kept = old[i];
    if (!kept) el.append(node);
    else if (kept instanceof Element && node instanceof Element && kept.tagName === node.tagName) morph(kept, node);
    else if (!kept.isEqualNode(node)) kept.replaceWith(node);
  }
  for (const node of old.slice(wanted.length)) node.remove();
}

/**
 * Rows keeps an element's children in sync with a list. Rows are reused by key, which preserves focus, selection and
 * scroll position. If the focused row is removed, the row that replaces it gets the focus, so that keyboard users do
 * not jump to the top of the page.
 * @template T
 */
export class Rows {
  /** @type {Map<string, Part<T>>} */
  rows = new Map();

  /** @param {Element} parent @param {(item: T, index: number) => string} key @param {(item: T) => Part<T>} make */
  constructor(parent, key, make) {
    this.parent = parent;
    this.key = key;
    this.make = make;
  }

  /** @param {T[]} items */
  set(items) {
    const wanted = new Map(items.map((item, i) => [this.key(item, i), item]));
    const focused = document.activeElement;
    const place = [...this.rows.values()].findIndex((row) => row.el.contains(focused));
    const before = this.rows;
    for (const [key, row] of before) if (!wanted.has(key)) row.el.remove();
    this.rows = new Map();
    let at = this.parent.firstElementChild;
    for (const [key, item] of wanted) {
      const row = before.get(key) ?? this.make(item);
      row.update(item);
      this.rows.set(key, row);
      if (row.el === at) at = at.nextElementSibling;
      else this.parent.insertBefore(row.el, at);
    }
    if (place < 0 || document.activeElement === focused) return;
    const next = focused?.isConnected ? focused : [...this.rows.values()][Math.min(place, this.rows.size - 1)]?.el.querySelector('button, a');
    (next instanceof HTMLElement ? next : byId('main')).focus({ preventScroll: true });
  }
}

/** report shows the result of an action until the user dismisses it or leaves the section. @param {string} text */
export function report(text) {
  setMessage(byId('said'), text);
  byId('dismiss').hidden = !text;
}

/** fail shows an error in its place, and removes the result of the previous action. @param {Element} el @param {string} message */
export function fail(el, message) {
  setMessage(el, message);
  report('');
}

/** @param {string} title @param {Child | Child[]} tools @param {Child[]} kids */
export const card = (title, tools, ...kids) => h('section', { class: 'card', 'aria-label': title },
  h('div', { class: 'head' }, h('h2', { text: title }), h('div', { class: 'tools' }, tools)), kids);

/** heading creates the title of a feature's or user's page. @param {string} name @param {string} kind @param {Child} tools */
export const heading = (name, kind, tools) => h('div', { class: 'heading' }, h('div', null, h('p', { class: 'muted', text: kind }), h('h1', { text: name })), tools);

/** tile creates a box with one prominent value. @param {string} label @param {HTMLElement} [foot] */
export function tile(label, foot) {
  const value = h('p', { class: 'value' });
  const more = h('p', { class: 'muted' });
  /** @param {string} answer @param {string | false} level @param {string} detail */
  function set(answer, level, detail) {
    setText(value, answer);
    setAttr(value, 'data-level', level);
    setText(more, detail);
  }
  return { el: h('section', { class: 'tile', 'aria-label': label }, h('h2', { text: label }), value, more, foot), set };
}

/** @param {string} text @param {() => unknown} click @param {string} [kind] */
export const button = (text, click, kind) => h('button', { type: 'button', class: kind, text, on: { click } });

/** showTop scrolls back to the start of a list whose page has changed, unless that is in view. @param {Element} el */
export function showTop(el) {
  if (el.getBoundingClientRect().top < 0) el.scrollIntoView();
}

/** @param {string} text @param {HTMLElement} control */
export const labelled = (text, control) => h('label', null, h('span', { text }), control);

/** warning creates a prominent text in a dialog. It is hidden while it is empty. @param {string} [text] */
export const warning = (text) => h('p', { class: 'warning', role: 'status', text });

/** facts renders labeled values as a definition list and omits the empty ones. @param {Record<string, string | false>} values */
export const facts = (values) => h('dl', null,
  Object.entries(values).flatMap(([name, text]) => (text ? [h('dt', { text: name }), h('dd', { text })] : [])));

/** legend renders a color legend. @param {Record<string, string>} words the label for each CSS class */
export const legend = (words) => h('p', { class: 'legend muted' },
  Object.entries(words).map(([kind, text]) => h('span', null, h('i', { class: kind }), text)));

// LOADING is the placeholder shown while a request is in progress.
export const LOADING = 'Loading…';
