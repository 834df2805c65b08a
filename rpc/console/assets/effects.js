// Shows the cluster's preview of a change. Every confirmation dialog has the same order, with what cannot be undone first.
import { h } from './dom.js';
import { joined, number, plural, sentence, some } from './format.js';
/** @import { Child } from './dom.js' */

/**
 * @typedef {object} Effects what a change would do
 * @property {(string | false)[]} [final] what cannot be undone
 * @property {Api.ChangePreview | null} [preview]
 * @property {(string | false)[]} [warnings]
 * @property {(string | false | undefined)[]} [notes]
 * @property {Child[]} [body]
 */

/** @param {Api.Affected} x */
const whoIs = (x) => (x.booking ? `booking ${x.booking}` : joined(x.user, x.host));

/** @param {Api.Impact} impact */
function impactBox({ outcome, text, count, named }) {
  return h('div', { 'data-outcome': outcome }, h('p', { class: 'warning', text: sentence(text) }),
    named.length > 0 && h('ul', { class: 'affected', tabindex: '0' }, named.map((x) => h('li', { text: `${whoIs(x)}: ${plural(x.seats, 'seat')} of ${x.feature}` })),
      count > named.length && h('li', { text: `and ${number(count - named.length)} more` })));
}

/** @type {Record<string, [string, string]>} the words and the level for each sign that begins a difference */
const SIGNS = { '- ': ['no longer', 'bad'], '+ ': ['afterward', 'ok'] };

/** differences lists what differs, or says that nothing does. @param {Api.ChangePreview} preview */
function differences(preview) {
  if (preview.unchanged) return h('p', { text: 'Nothing differs.' });
  return h('ul', { class: 'checked differences', tabindex: '0', 'aria-label': 'Differences' }, preview.differences.map((line) => {
    const [word, level] = SIGNS[line.slice(0, 2)] ?? [];
    return h('li', { 'data-level': level }, h('span', { class: 'level', text: word }), h('span', { text: word ? line.slice(2) : line }));
  }));
}

/** box puts statements of one kind together, so that their number does not make them louder. @param {string} kind @param {Effects['notes']} texts */
const box = (kind, texts = []) => texts.some(Boolean) && h('div', { class: kind }, texts.map((text) => text && h('p', { text })));

/** slot gives a part a place of its own, so that an update of another part does not replace it. @param {Child | Child[]} part */
const slot = (part) => h('div', { class: 'contents' }, part);

/** drawEffects returns what comes before the dialog's own fields, and what comes after them. @param {Effects} effects */
export const drawEffects = ({ final, preview, warnings, notes, body = [] }) => [
  slot([box('final', final), (preview?.impacts ?? []).map(impactBox), box('warning remarks', warnings), ...body].map(slot)),
  slot([box('remarks', notes), preview && differences(preview)].map(slot)),
];

const GROWTH = 1.1; // by how much a group may grow if the comparison is not exact

/** @param {Api.Affected} x */
const personOf = (x) => JSON.stringify([x.tenant, x.feature, x.user, x.host, x.booking]);

/**
 * exceeds reports whether a change would now do something that the user has not agreed to.
 * @param {Effects} now @param {Effects} agreed @param {boolean} exact is false to compare only the sizes of the affected groups
 */
export function exceeds(now, agreed, exact) {
  /** @param {Api.Impact} impact */
  function hurtsMore({ outcome, count, named }) {
    if (outcome === 'above_count') return false; // these programs keep their seats
    const before = agreed.preview?.impacts.find((impact) => impact.outcome === outcome);
    if (!before) return true;
    if (!exact) return count > GROWTH * before.count;
    const known = new Set(before.named.map(personOf));
    return count > before.count || named.some((x) => !known.has(personOf(x)));
  }
  return now.preview?.version !== agreed.preview?.version || Boolean(now.final?.some((text) => text && !agreed.final?.includes(text)) || now.preview?.impacts.some(hurtsMore));
}

/** affected says whom a change has affected. @param {Effects} effects */
export const affected = ({ preview }) => (preview?.impacts ?? []).filter((impact) => impact.outcome !== 'protected')
  .map(({ text, count, named }) => sentence(named.length ? `${text}: ${some(named.map((x) => whoIs(x) || 'unnamed'), count)}` : text));
