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
  return `${denialsOnly ? 'denials are missing' : 'no data'} ${from ? `from ${stamp(from)} to ${until}` : `before ${until}`}`;
}

/** @param {Api.HistoryGap[]} gaps */
function describeAll(gaps) {
  const more = gaps.length > LISTED ? `; and ${plural(gaps.length - LISTED, 'more gap')}` : '';
  return gaps.slice(0, LISTED).map(describe).join('; ') + more;
}

/** incomplete says what a report lacks. It returns '' for a complete report. @param {Api.Coverage | null} [coverage] */
export function incomplete(coverage) {
  const gaps = lacking(coverage);
  const lacks = [describeAll(gaps), coverage?.names_merged && 'a day had too many names, so some are counted as (other)'].filter(Boolean);
  return lacks.length ? `Incomplete: ${lacks.join('; ')}.` : '';
}

/** notLogged says which periods before the cluster's start no debug log covers. @param {Api.Coverage | null} [coverage] */
export function notLogged(coverage) {
  const gaps = coverage?.gaps.filter((g) => g.reason === 'not_logged') ?? [];
  return gaps.length ? `Not covered by a debug log: ${describeAll(gaps)}.` : '';
}

/** lowerBound reports whether a mirrored server may have denied requests that a report lacks. @param {Api.Coverage | null} [coverage] */
export const lowerBound = (coverage) => Boolean(coverage?.external_gaps?.length);

/** @param {Api.ExternalGap[]} gaps */
function describeExternal(gaps) {
  const names = [...new Set(gaps.map((g) => `${g.feature && `${g.feature} of `}${g.vendor} on ${g.server || `the server of mirror ${g.mirror}`}`))];
  const [from, to] = [gaps[0].from, gaps.reduce((last, g) => (g.to > last ? g.to : last), '')];
  const period = gaps.every((g) => g.from === from && g.to === to) ? `from ${stamp(from)} to ${stamp(to)}` : `at times between ${stamp(from)} and ${stamp(to)}`;
  return `${names.slice(0, LISTED).join(', ')}${names.length > LISTED ? ` and ${names.length - LISTED} more` : ''} ${period}`;
}

/** external says what is unknown about mirrored servers. @param {Api.Coverage | null} [coverage] */
function external(coverage) {
  const gaps = coverage?.external_gaps ?? [];
  const stale = gaps.filter((g) => g.stale);
  return [
    stale.length && `Gap: the mirror had no current report of ${describeExternal(stale)}, so that use is unknown.`,
    gaps.length && `Denials are a lower bound: no debug log covers ${describeExternal(gaps)}.`,
  ].filter(Boolean).join(' ');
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

// hideRepeated keeps the cards of one page from giving the same notice.
function hideRepeated() {
  const said = new Set();
  for (const notice of document.querySelectorAll('.coverage > span')) {
    notice.classList.toggle('repeated', said.has(notice.textContent));
    if (!notice.closest('[hidden]')) said.add(notice.textContent);
  }
}

// coverageNotice creates the line above a report that says whether it is incomplete or includes sample data.
export function coverageNotice() {
  const sample = h('span');
  const sampled = h('span', null, h('strong', { class: 'sample', text: 'Sample data' }), sample);
  const gaps = h('span', { class: 'incomplete' });
  const rounded = h('span', { text: 'Only daily totals remain of the oldest days, so the period is rounded to whole days in UTC.' });
  const unlogged = h('span', { class: 'incomplete' });
  const mirrored = h('span');
  const names = h('span');
  const el = h('p', { class: 'coverage', hidden: true }, sampled, gaps, unlogged, mirrored, rounded, names);
  /** @param {Api.Coverage | null} [coverage] */
  function set(coverage) {
    setText(sample, coverage?.sample_until && ` Usage before ${stamp(coverage.sample_until)} is generated.`);
    setText(gaps, incomplete(coverage));
    setText(unlogged, notLogged(coverage));
    unlogged.hidden = !unlogged.textContent;
    setText(mirrored, external(coverage));
    mirrored.hidden = !mirrored.textContent;
    setText(names, coverage?.names_from
      && `The report has users and hosts from ${stamp(coverage.names_from)} on. Earlier usage appears as (expired), and is not in any number of users.`);
    names.hidden = !coverage?.names_from;
    sampled.hidden = !coverage?.sample_until;
    gaps.hidden = !gaps.textContent;
    rounded.hidden = !coverage?.rounded;
    el.hidden = sampled.hidden && gaps.hidden && unlogged.hidden && mirrored.hidden && rounded.hidden && names.hidden;
    hideRepeated();
  }
  return { el, set };
}
