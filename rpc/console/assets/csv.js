// CSV export.
import { h } from './dom.js';

const KEEP = 60_000; // how long to keep the blob, because the browser reads it some time after the click

/** asText escapes text that a spreadsheet would otherwise run as a formula. @param {string} text */
export const asText = (text) => (/^[\s"]*[=+\-@]/.test(text) ? `'${text}` : text);

/** @param {string | number} value */
const field = (value) => (typeof value === 'number' ? String(value) : `"${asText(value).replaceAll('"', '""')}"`);

/** download saves rows as a CSV file. @param {string} name @param {(string | number)[][]} rows */
export function download(name, rows) {
  const lines = rows.map((row) => `${row.map(field).join(',')}\r\n`);
  // Excel recognizes UTF-8 only if the file starts with a byte order mark.
  const href = URL.createObjectURL(new Blob(['\ufeff', ...lines], { type: 'text/csv' }));
  h('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP);
}
