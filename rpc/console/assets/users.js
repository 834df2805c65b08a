// The Users section lists the users who have access, and those who had seats or were denied in a period.
import { h, setText, setAttr, card } from './dom.js';
import { userPage } from './pages.js';
import { Filters, matches, searchField } from './filters.js';
import { periodFields } from './subject-fields.js';
import { colleagues } from './colleagues.js';
import { sums } from './sums.js';
/** @import { App, View } from './app.js' */

const SHOWN = 200;

/** @param {App} app @returns {View} */
export function users(app) {
  const search = searchField('search', 'Part of a name');
  const filters = new Filters({ Search: search, ...periodFields('user') }, changed);
  const list = sums(app, {
    grouping: () => 'user-all',
    most: SHOWN,
    sorted: remember,
    wanted: (row) => matches(search.value, row.key),
  });
  const people = colleagues(app, () => search.value);
  // A user who is only waiting, or who had no seat in the period, is not in the list but has a page.
  const exact = h('a');
  const other = h('p', { class: 'empty' }, exact);
  let loaded = '';

  function remember() { app.address({ ...filters.params(), ...list.table.params() }); }

  function offerPage() {
    const name = search.value.trim();
    other.hidden = !name;
    setText(exact, `Open the page of the user “${name}”`);
    setAttr(exact, 'href', userPage(app, { tenant: app.oneTenant, user: name }));
  }

  function load() {
    loaded = JSON.stringify(app.subject);
    offerPage();
    people.load();
    list.load();
  }

  function changed() {
    remember();
    offerPage();
    if (loaded !== JSON.stringify(app.subject)) {
      load();
      return;
    }
    people.load();
    list.redraw();
  }

  return {
    parts: [card('Users', null, filters.el, other), people.el, card('Usage by user', list.tools, list.el)],
    load,
    show(params) { filters.restore(params); list.table.restore(params); },
  };
}
