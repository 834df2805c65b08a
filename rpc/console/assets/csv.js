// Figures for spreadsheets.
import { h } from './dom.js';

const KEEP = 60_000; // the browser reads the file after the click

/** asText keeps a spreadsheet from running a name as a formula. @param {string} text */
export const asText = (text) => (/^[\s"]*[=+\-@]/.test(text) ? `'${text}` : text);

/** @param {string | number} value */
const field = (value) => (typeof value === 'number' ? String(value) : `"${asText(value).replaceAll('"', '""')}"`);

/** download saves rows as a CSV file. @param {string} name @param {(string | number)[][]} rows */
export function download(name, rows) {
  const lines = rows.map((row) => `${row.map(field).join(',')}\r\n`);
  // Excel reads UTF-8 only after a byte-order mark.
  const href = URL.createObjectURL(new Blob(['\ufeff', ...lines], { type: 'text/csv' }));
  h('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP);
}
