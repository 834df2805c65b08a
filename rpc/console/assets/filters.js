// Filter fields above a list. Each field's value is stored in the URL under the field's id.
import { h, labelled } from './dom.js';
import { now } from './clock.js';
import { DAY, QUARTER_HOUR, byName, day, instant } from './format.js';

/** @typedef {{tenant: string, vendor?: string, feature?: string, user?: string, project?: string, from: string, to: string}} Filter */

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

const PERIODS = {
  1: 'Last 24 hours', 7: 'Last 7 days', 30: 'Last 30 days', 90: 'Last 90 days', 180: 'Last 180 days', 365: 'Last 12 months',
  month: 'Last month', quarter: 'Last quarter', dates: 'Custom range',
};

/** daysOf returns the first and the last local date of a time range. @param {{from: string, to: string}} range */
export const daysOf = ({ from, to }) => [day(Date.parse(from)), day(to ? Date.parse(to) - 1 : now())];

/**
 * bounds returns the start and the end of a period from PERIODS in local time. Every period starts on a quarter hour,
 * because the server keeps summaries of those.
 * @param {string} name @returns {[number, number]}
 */
function bounds(name) {
  const today = new Date(now());
  const [year, month] = [today.getFullYear(), today.getMonth()];
  const startOf = (/** @type {number} */ m) => new Date(year, m, 1).getTime();
  const quarter = month - (month % 3);
  if (name === 'month') return [startOf(month - 1), startOf(month)];
  if (name === 'quarter') return [startOf(quarter - 3), startOf(quarter)];
  if (name === '365') return [new Date(year - 1, month, today.getDate()).getTime(), Infinity];
  return [Math.floor((now() - Number(name) * DAY) / QUARTER_HOUR) * QUARTER_HOUR, Infinity];
}

/**
 * period creates the fields that select a time range, which is one of PERIODS or a range of local dates.
 * @param {number} preset days
 */
export function period(preset) {
  const days = choice('days', PERIODS, String(preset));
  const [first, last] = ['from', 'to'].map((id) => h('input', { type: 'date', id, max: '9999-12-31' }));
  const dated = () => days.value === 'dates';
  return {
    fields: { Period: days, From: first, To: last },
    /** params returns the URL parameters that select the same period on another page. @returns {Record<string, string>} */
    params: () => ({ days: days.value, ...(dated() && { from: first.value, to: last.value }) }),
    // range returns the selected time range. It also shows or hides the date fields.
    range() {
      showField(first, dated());
      showField(last, dated());
      const [from, to] = dated() ? [Date.parse(`${first.value || day(now() - preset * DAY)}T00:00`), Date.parse(`${last.value}T24:00`)] : bounds(days.value);
      return { from: instant(from), to: to < now() || to <= from ? instant(to) : '' }; // the server refuses an inverted range
    },
  };
}
