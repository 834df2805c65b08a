// Filter fields above a list. Each field's value is stored in the URL under the field's id.
import { h, labelled } from './dom.js';
import { byName } from './format.js';

export const DEBOUNCE = 250; // milliseconds to wait after the last keystroke

/** @param {string} text */
const folded = (text) => text.normalize('NFKD').replace(/\p{M}/gu, '').toLowerCase();

/**
 * matches reports whether every word of the search occurs in one of the fields, ignoring case and accents.
 * @param {string} search @param {string[]} fields
 */
export function matches(search, ...fields) {
  const text = folded(fields.join(' '));
  return folded(search).split(/\s+/).every((word) => text.includes(word));
}

/** @param {string} id @param {string} placeholder */
export const searchField = (id, placeholder) => h('input', { type: 'search', id, placeholder, autocomplete: 'off', spellcheck: 'false', maxlength: 120 });

/** @param {string} id @param {Record<string, string>} options the label for each value */
export const choice = (id, options, preset = '') => h('select', { id },
  Object.entries(options).map(([value, text]) => h('option', { value, text, selected: value === preset })));

/**
 * setOptions replaces all options except the first with the given names. The selected value is kept even if it is no
 * longer among them.
 * @param {HTMLSelectElement} select @param {string[]} names
 */
export function setOptions(select, names, chosen = select.value) {
  const list = [...new Set([...names, chosen])].filter(Boolean).toSorted(byName);
  const [first, ...rest] = select.options;
  if (list.join('\n') !== rest.map((o) => o.value).join('\n')) select.replaceChildren(first, ...list.map((x) => h('option', { value: x, text: x })));
  if (select.value !== chosen) select.value = chosen;
}

/** @param {HTMLElement} field @param {boolean} shown */
export const showField = (field, shown) => field.closest('label')?.toggleAttribute('hidden', !shown);

/** offerVendors fills the vendor filter of a table, and hides it if there is nothing to choose. @param {HTMLSelectElement} select @param {{vendor: string}[]} rows */
export function offerVendors(select, rows) {
  setOptions(select, rows.map((r) => r.vendor));
  showField(select, select.options.length > 2 || Boolean(select.value));
}

export class Filters {
  #typing = 0; // the timer that applies pending input

  /** @param {Record<string, HTMLInputElement | HTMLSelectElement>} fields by label @param {() => void} changed */
  constructor(fields, changed) {
    this.presets = new Map(Object.values(fields).map((f) => [f, f.value]));
    this.el = h('form', { class: 'filters', role: 'search' }, Object.entries(fields).map(([label, f]) => labelled(label, f)));
    const apply = () => {
      this.#stopTimer();
      if (this.el.isConnected) changed();
    };
    this.el.addEventListener('submit', (e) => { e.preventDefault(); apply(); });
    this.el.addEventListener('focusout', () => { if (this.#typing) apply(); }); // apply pending input before a click switches sections
    for (const f of this.presets.keys()) {
      if (f instanceof HTMLSelectElement) f.addEventListener('change', apply);
      else f.addEventListener('input', () => { this.#stopTimer(); this.#typing = setTimeout(apply, DEBOUNCE); });
    }
  }

  #stopTimer() {
    clearTimeout(this.#typing);
    this.#typing = 0;
  }

  // params returns the values that differ from the defaults.
  params() {
    return Object.fromEntries([...this.presets].filter(([f, preset]) => f.value.trim() !== preset).map(([f]) => [f.id, f.value.trim()]));
  }

  /** @param {URLSearchParams} params */
  restore(params) {
    this.#stopTimer();
    for (const [f, preset] of this.presets) {
      const value = params.get(f.id) ?? preset;
      f.value = value;
      if (!(f instanceof HTMLSelectElement) || f.value === value) continue;
      if (!preset) f.append(h('option', { value, text: value })); // an unknown name in the URL must not fall back to "all"
      f.value = preset || value;
    }
  }
}
