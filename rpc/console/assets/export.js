// Saves reports and listings as CSV files. The file's name says so if rows are missing or are sample data.
import { button, report } from './dom.js';
import { number } from './format.js';
import { download } from './csv.js';
import { query } from './subject.js';
import { incomplete, notLogged } from './coverage.js';
/** @import { App } from './app.js' */

const MAX_ROWS = 500_000; // the browser keeps the whole file in memory

/** @typedef {(string | number)[][]} Lines */

/**
 * save downloads a file, and tells the user if it is incomplete.
 * @param {string} name without the extension @param {Lines} lines @param {Api.Coverage | null} [coverage]
 * @param {string} [lack] what the file lacks
 */
export function save(name, lines, coverage, lack = `${incomplete(coverage)} ${notLogged(coverage)}`.trim()) {
  download(`${name}${coverage?.sample_until ? '-sample' : ''}${lack ? '-incomplete' : ''}.csv`, lines);
  report(lack);
}

/** toLines returns one line for each item. An unknown value is an empty cell. @template T @param {T[]} items @param {(keyof T)[]} fields @returns {Lines} */
export const toLines = (items, fields) => items.map((item) => fields.map((name) => {
  const value = item[name] ?? '';
  return typeof value === 'number' ? value : String(value);
}));

/**
 * exportButton creates a button that saves all pages of a listing. Leaving the page cancels the export.
 * @template {keyof Api.GET} P
 * @template T
 * @param {App} app
 * @param {object} listing
 * @param {string} listing.name the name of the file, and of the command that has no row limit
 * @param {NoInfer<(keyof T & string)[]>} listing.fields
 * @param {P} listing.path
 * @param {() => Api.GET[P]['request']} listing.params is called once, so that all pages have the same rows
 * @param {(answer: Api.GET[P]['response']) => T[]} listing.items
 */
export function exportButton(app, { name, fields, path, params, items }) {
  /** @param {AbortSignal} signal */
  async function run(signal) {
    const asked = { ...query(path, app.subject), ...params() };
    /** @type {Lines} */
    const lines = [];
    let [token, coverage] = ['', /** @type {Api.Coverage | null | undefined} */ (null)];
    do {
      report(`Exporting… ${lines.length ? `${number(lines.length)} rows` : ''}`);
      const answer = await app.ask(path, { ...asked, page_token: token }, signal);
      const page = /** @type {{next_page_token: string, coverage?: Api.Coverage | null}} */ (answer);
      lines.push(...toLines(items(answer), fields));
      coverage ??= page.coverage;
      token = page.next_page_token;
    } while (token && lines.length < MAX_ROWS);
    const cut = `Incomplete: the file has only the first ${number(lines.length)} rows. To export all of them, run: seatkeeper ${name} -o csv`;
    save(name, [fields, ...lines], coverage, token ? cut : undefined);
  }
  let busy = false;
  return button('Download CSV', async () => {
    if (busy) return;
    busy = true;
    const signal = app.leaving;
    await run(signal).catch((err) => report(signal.aborted ? 'The export was canceled because you left the page.' : `Export failed: ${app.explain(err)}`));
    busy = false;
  });
}
