// Describes how well the history covers the period of a report.
import { h, setText } from './dom.js';
import { plural, stamp } from './format.js';

const LISTED = 3; // further gaps are only counted

/**
 * lacking returns the gaps that make a report incomplete. An outage is not one of them, because the cluster granted
 * nothing during it.
 * @param {Api.Coverage | null} [coverage]
 */
export const lacking = (coverage) => coverage?.gaps.filter((g) => ['missing', 'expired'].includes(g.reason)) ?? [];

/** @param {Api.HistoryGap} gap */
function describe({ from, to, denials_only: denialsOnly }) {
  const until = to ? stamp(to) : 'now';
  return `no ${denialsOnly ? 'denial ' : ''}data ${from ? `from ${stamp(from)} to ${until}` : `before ${until}`}`;
}

/** incomplete says which periods a report lacks. It returns '' for a complete report. @param {Api.Coverage | null} [coverage] */
export function incomplete(coverage) {
  const gaps = lacking(coverage);
  const more = gaps.length > LISTED ? `; and ${plural(gaps.length - LISTED, 'more gap')}` : '';
  return gaps.length ? `Incomplete: ${gaps.slice(0, LISTED).map(describe).join('; ')}${more}.` : '';
}

/**
 * blanks returns the periods that a chart leaves blank, as pairs of times.
 * @param {Api.Coverage | null} [coverage] @returns {[number, number][]}
 */
export const blanks = (coverage) => (coverage?.gaps ?? []).filter((g) => !g.denials_only)
  .map((g) => [g.from ? Date.parse(g.from) : -Infinity, g.to ? Date.parse(g.to) : Infinity]);

/**
 * created returns when the cluster was created, if that is within the period of a report. Otherwise it returns 0.
 * @param {Api.Coverage | null} [coverage]
 */
export const created = (coverage) => Date.parse(coverage?.gaps.find((g) => g.reason === 'not_started')?.to ?? '') || 0;

// coverageNotice creates the line above a report that says whether it is incomplete or includes sample data.
export function coverageNotice() {
  const sample = h('span');
  const sampled = h('span', null, h('strong', { class: 'sample', text: 'Sample data' }), sample);
  const gaps = h('span', { class: 'incomplete' });
  const rounded = h('span', { text: 'Only daily totals remain of the oldest days, so the period is rounded to whole days in UTC.' });
  const el = h('p', { class: 'coverage', hidden: true }, sampled, gaps, rounded);
  /** @param {Api.Coverage | null} [coverage] */
  function set(coverage) {
    setText(sample, coverage?.sample_until && ` Usage before ${stamp(coverage.sample_until)} is generated.`);
    setText(gaps, incomplete(coverage));
    sampled.hidden = !coverage?.sample_until;
    gaps.hidden = !gaps.textContent;
    rounded.hidden = !coverage?.rounded;
    el.hidden = sampled.hidden && gaps.hidden && rounded.hidden;
  }
  return { el, set };
}
