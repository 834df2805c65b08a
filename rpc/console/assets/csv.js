// CSV export.
import { h } from './dom.js';

const KEEP = 60_000; // how long to keep the blob, because the browser reads it some time after the click

// A formula sign wherever a spreadsheet may begin a cell. Quotes are not enough protection, because a spreadsheet that
// splits at semicolons ignores a quote that follows a comma.
const FORMULA_START = /(^|[;\t\r\n])([\p{Z}\v\f\ufeff"]*[=+\-@＝＋－＠])/gu;

/**
 * asText escapes text that a spreadsheet would otherwise run as a formula. The command line has the same rule, and
 * tools/web/csv.test.mjs checks this one against the same cases.
 * @param {string} text
 */
export function asText(text) {
  if (text === '-') return text;
  const escaped = text.replace(FORMULA_START, "$1'$2");
  return /^[\t\r\n]/.test(escaped) ? `'${escaped}` : escaped;
}

/** @param {string | number} value */
const field = (value) => (typeof value === 'number' ? String(value) : `"${asText(value).replaceAll('"', '""')}"`);

/** download saves rows as a CSV file. @param {string} name @param {(string | number)[][]} rows */
export function download(name, rows) {
  const lines = rows.map((row) => `${row.map(field).join(',')}\r\n`);
  // Excel recognizes UTF-8 only if the file starts with a byte order mark.
  saveFile(name, new Blob(['\ufeff', ...lines], { type: 'text/csv' }));
}

/** @param {string} name @param {Blob} content */
export function saveFile(name, content) {
  const href = URL.createObjectURL(content);
  h('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP);
}
