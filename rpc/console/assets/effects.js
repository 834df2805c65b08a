// Shows the cluster's preview of a change in its confirmation dialog.
import { h, warning } from './dom.js';
import { joined, number, plural, sentence } from './format.js';

/** @param {Api.Affected} x */
const describe = (x) => `${x.booking ? `booking ${x.booking}` : joined(x.user, x.host)}: ${plural(x.seats, 'seat')} of ${x.feature}`;

/** impacts says who is affected now. @param {Api.ChangePreview | null | undefined} preview */
export function impacts(preview) {
  return (preview?.impacts ?? []).map(({ outcome, text, count, named }) => h('div', { 'data-outcome': outcome }, warning(sentence(text)),
    named.length > 0 && h('ul', { class: 'affected', tabindex: '0' }, named.map((x) => h('li', { text: describe(x) })),
      count > named.length && h('li', { text: `and ${number(count - named.length)} more` }))));
}

/** @type {Record<string, [string, string]>} the word and the level for each sign that begins a difference */
const SIGNS = { '- ': ['removed', 'bad'], '+ ': ['added', 'ok'] };

/** differences lists what differs, or says that nothing does. @param {Api.ChangePreview | null | undefined} preview */
export function differences(preview) {
  if (!preview || preview.unchanged) return preview && h('p', { text: 'Nothing differs.' });
  return h('ul', { class: 'checked', tabindex: '0' }, preview.differences.map((line) => {
    const [word, level] = SIGNS[line.slice(0, 2)] ?? [];
    return h('li', { 'data-level': level }, h('span', { class: 'level', text: word }), h('span', { text: word ? line.slice(2) : line }));
  }));
}
