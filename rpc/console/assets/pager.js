// The buttons that turn the pages of a list. The URL has the current page, so that Back returns to the previous one.
import { h, button, showTop } from './dom.js';
/** @import { App } from './app.js' */

/**
 * A page is named by a token, which is empty for the first page.
 * @param {App} app
 * @param {object} list
 * @param {Element} list.table
 * @param {string} list.param the URL parameter of the token
 * @param {[string, string]} list.labels
 * @param {() => Record<string, string>} list.params the rest of the section's state
 * @param {() => unknown} list.load
 */
export function pager(app, { table, param, labels, params, load }) {
  /** @type {Map<string, string>} the page before each one that the user has turned to */
  const earlier = new Map();
  let [before, current, after] = ['', '', ''];
  const back = button(labels[0], () => open(before, true));
  const forward = button(labels[1], () => open(after, true));
  const el = h('div', { class: 'pager', role: 'navigation', 'aria-label': 'Pages' }, back, forward);

  function open(token = '', turned = false) {
    current = token;
    app.address({ ...params(), [param]: token }, turned);
    if (turned) showTop(table);
    load();
  }

  /** set offers the pages around the current one. @param {string} next is empty on the last page */
  function set(next, previous = earlier.get(current) ?? '') {
    [before, after] = [previous, next];
    earlier.set(next, current);
    back.disabled = !current;
    forward.disabled = !next;
    el.hidden = !current && !next;
  }

  /** @param {URLSearchParams} from */
  function restore(from) { current = from.get(param) ?? ''; }

  return { el, open, set, restore, token: () => current };
}
