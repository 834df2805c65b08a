// Charts are inline SVG step lines, because seat counts change in jumps. Axis labels and tooltips are HTML on top of
// the SVG, so that text is not stretched when the chart is resized.
import { s, h, setText, setAttr } from './dom.js';
import { DAY, MONTHS, moment, hour, minute, number, plural } from './format.js';

/**
 * @typedef {object} Point the use from one time until the next point
 * @property {number} t
 * @property {number | null} used null if there is no data
 * @property {number} total the licensed seats; 0 if there is no seat limit to draw
 * @property {number} [denials]
 */
/** @typedef {{points: Point[], from: number, until: number, blanks?: [number, number][]}} Series blanks are periods without data */

const W = 600;
const H = 100;
const MARKS = 5; // the maximum number of labels on the time axis
const STRIDES = [10, 30, 60, 300, 600, 1800, 3600, 7200, 10_800, 21_600, 43_200].map((sec) => sec * 1000);
/** @type {Record<string, number>} */
const KEYS = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageDown: -6, PageUp: 6, Home: -48, End: 48 };
const KEY_STEP = 1 / 48; // one key press moves half an hour on a 24-hour chart

/** @param {Api.ConcurrencyPoint} p @returns {Point} */
export const toPoint = (p) => ({ t: Date.parse(p.start), used: p.no_data ? null : p.peak, total: p.no_data ? 0 : p.capacity ?? 0, denials: p.denials });

/** @param {Point} p */
const inUse = (p) => number(p.used ?? 0) + (p.total ? ` of ${number(p.total)}` : '');

/** @param {number} n */
const round = (n) => Math.round(n * 10) / 10;

/** steps returns the SVG paths of a series. A line is interrupted where its value is unknown. @param {Series} series */
function steps({ points, from, until, blanks = [] }) {
  const top = Math.max(1, ...points.map((p) => Math.max(p.used ?? 0, p.total)));
  const x = (/** @type {number} */ t) => round(((Math.min(Math.max(t, from), until) - from) / Math.max(1, until - from)) * W);
  const y = (/** @type {number} */ n) => round(H - (n / top) * H);
  const spans = points.map((p, i) => ({ ...p, left: x(p.t), right: x(points[i + 1]?.t ?? until) }));
  const box = (/** @type {number} */ left, /** @type {number} */ right, /** @type {number} */ upper, lower = H) => `M${left} ${lower}V${upper}H${right}V${lower}Z`;
  const line = (/** @type {(p: Point) => number | null} */ value) => spans.map((p, i) => {
    const n = value(p);
    if (n === null) return '';
    return `${i && value(spans[i - 1]) !== null ? 'V' : `M${p.left} `}${y(n)}H${p.right}`;
  }).join('');
  const mostDenied = Math.max(...points.map((p) => p.denials ?? 0));
  const empty = [...blanks.map((b) => b.map(x)), ...spans.filter((p) => p.used === null).map((p) => [p.left, p.right])];
  return {
    top,
    used: line((p) => p.used),
    total: line((p) => p.total || null),
    area: spans.map((p) => (p.used ? box(p.left, p.right, y(p.used)) : '')).join(''),
    denied: spans.map((p) => (p.denials ? box(p.left, Math.max(p.right, p.left + 1), round(H * (0.94 - (0.2 * p.denials) / mostDenied))) : '')).join(''),
    blank: empty.map(([left, right]) => (right > left ? box(left, right, -2, H + 2) : '')).join(''),
  };
}

/**
 * meter creates a bar that shows a fraction of 1 in a table row, followed by a label.
 * @template T @param {(item: T) => number} share @param {(item: T) => string} label
 */
export function meter(share, label) {
  const filled = h('i', { class: 'used' });
  const text = h('span');
  return {
    el: h('span', { class: 'meter' }, h('span', { class: 'bar' }, filled), text),
    update(/** @type {T} */ item) { filled.style.width = `${share(item) * 100 || 0}%`; setText(text, label(item)); },
  };
}

// spark creates a sparkline, a small chart without labels for a table cell.
export function spark() {
  const area = s('path', { class: 'area' });
  const line = s('path', { class: 'line' });
  const el = s('svg', { class: 'spark', viewBox: `0 -3 ${W} ${H + 6}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' }, area, line);
  return {
    el,
    update(/** @type {Series} */ series) {
      const p = steps(series);
      setAttr(area, 'd', p.area || null);
      setAttr(line, 'd', p.used || null);
    },
  };
}

/**
 * dateMarks returns the local midnights or the first days of months that label a long time axis.
 * @param {number} from @param {number} until
 */
function dateMarks(from, until) {
  const days = (until - from) / DAY;
  const start = new Date(from);
  const [year, month] = [start.getFullYear(), start.getMonth()];
  if (days <= 80) {
    const stride = Math.ceil(days / (MARKS - 1));
    return Array.from({ length: MARKS }, (_, i) => new Date(year, month, start.getDate() + 1 + i * stride))
      .map((d) => ({ t: d.getTime(), text: `${MONTHS[d.getMonth()]} ${d.getDate()}` }));
  }
  const stride = [1, 2, 3, 6].find((months) => days / (months * 30) <= MARKS) ?? 12 * Math.ceil(days / 365 / MARKS);
  const first = month - (month % Math.min(stride, 12));
  return Array.from({ length: MARKS + 2 }, (_, i) => new Date(year, first + i * stride, 1))
    .map((d) => ({ t: d.getTime(), text: MONTHS[d.getMonth()] + (d.getMonth() ? '' : ` ${d.getFullYear()}`) }));
}

// marks returns the labels of the time axis. They fall on round local times, and each has its position as a fraction
// of the width.
/** @param {number} from @param {number} until */
function marks(from, until) {
  const width = until - from;
  const stride = STRIDES.find((x) => width / x <= MARKS);
  const out = stride ? [] : dateMarks(from, until).filter(({ t }) => t >= from && t <= until - width / 25); // leave room for the last label
  if (stride) {
    const shift = new Date(until).getTimezoneOffset() * 60e3;
    for (let t = Math.ceil((from - shift) / stride) * stride + shift; t <= until; t += stride) out.push({ t, text: (stride < 60e3 ? minute : hour)(t) });
  }
  return out.map(({ t, text }) => ({ at: (t - from) / Math.max(1, width), text }));
}

// place positions a label at a fraction of the chart's width, using a CSS variable.
/** @param {HTMLElement} el @param {number} share */
const place = (el, share) => el.style.setProperty('--at', share.toFixed(4));

// plot creates a full chart with axes, a title, a tooltip that follows the pointer or the arrow keys, and a summary
// for screen readers.
/** @param {string} title @param {string} note @param {string} href the page that the title links to */
export function plot(title, note, href, { live = true } = {}) {
  const area = s('path', { class: 'area' });
  const line = s('path', { class: 'line' });
  const [total, denied, blank] = ['total', 'denied', 'blank'].map((kind) => s('path', { class: kind }));
  const svg = s('svg', { viewBox: `0 0 ${W} ${H}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    s('path', { class: 'grid', d: `M0 0H${W}M0 ${H / 2}H${W}M0 ${H}H${W}` }), area, denied, line, total, blank);
  const scale = ['top', 'half', 'zero'].map((kind) => h('span', { class: kind, 'aria-hidden': 'true' }));
  const now = h('span', { class: 'now num' });
  const cursor = h('i', { class: 'cursor', hidden: true });
  const tip = h('span', { class: 'tip num', hidden: true });
  const axis = h('div', { class: 'axis', 'aria-hidden': 'true' });
  const field = h('div', { class: 'field', tabindex: '0', role: 'slider', 'aria-roledescription': 'plot', 'aria-valuemin': '0', 'aria-valuemax': '100' }, svg, cursor, tip);
  const el = h('figure', { class: 'plot' },
    h('figcaption', null, h('strong', null, h('a', { text: title, title, href })), h('span', { class: 'muted', text: note }), now), h('div', { class: 'pad' }, scale, field), axis);
  /** @type {Series} */
  let shown = { points: [], from: 0, until: 1 };
  /** @type {number | null} the cursor position as a fraction of the width */
  let at = null;

  function point() {
    const { points, from, until, blanks = [] } = shown;
    const share = at ?? 1;
    const t = from + share * (until - from);
    const p = points.findLast((q) => q.t <= t);
    const known = p && p.used !== null && !blanks.some(([start, end]) => start <= t && t < end);
    const text = `${moment(t, until - from)}: ${known ? `${inUse(p)} seats${p.denials ? `, ${plural(p.denials, 'true denial')}` : ''}` : 'no data'}`;
    setAttr(field, 'aria-valuenow', Math.round(share * 100));
    setAttr(field, 'aria-valuetext', text);
    cursor.hidden = tip.hidden = at === null;
    if (at === null) return;
    setText(tip, text);
    place(cursor, at);
    place(tip, at);
    setAttr(tip, 'data-side', at > 0.5 ? 'left' : 'right');
  }
  const move = (/** @type {number | null} */ to) => { at = to === null ? null : Math.min(1, Math.max(0, to)); point(); };
  field.addEventListener('pointermove', (e) => { const r = field.getBoundingClientRect(); move((e.clientX - r.left) / Math.max(1, r.width)); });
  field.addEventListener('pointerdown', (e) => { const r = field.getBoundingClientRect(); move((e.clientX - r.left) / Math.max(1, r.width)); });
  field.addEventListener('pointerleave', () => move(null));
  field.addEventListener('blur', () => move(null));
  field.addEventListener('keydown', (e) => {
    if (e.key === 'Escape') { move(null); return; }
    if (!(e.key in KEYS)) return;
    e.preventDefault();
    move((at ?? 1) + KEYS[e.key] * KEY_STEP);
  });
  return {
    el,
    update(/** @type {Series} */ series) {
      shown = series;
      const { points, from, until } = series;
      const last = points.at(-1) ?? { t: until, used: 0, total: 0 };
      const peak = Math.max(...points.map((q) => q.used ?? -1));
      const highest = peak < 0 ? 'no data' : `peak ${number(peak)}`;
      const { top: most, ...p } = steps(series);
      setAttr(area, 'd', p.area || null);
      setAttr(line, 'd', p.used || null);
      setAttr(total, 'd', p.total || null);
      setAttr(denied, 'd', p.denied || null);
      setAttr(blank, 'd', p.blank || null);
      setAttr(field, 'aria-label', `${title} ${note}: ${live ? `${inUse(last)} seats in use now, ` : ''}${highest} since ${moment(from, until - from)}`);
      [most, most % 2 ? '' : most / 2, 0].forEach((n, i) => setText(scale[i], n === '' ? '' : number(n)));
      setText(now, live ? `${inUse(last)}, ${highest}` : highest + (last.total ? `, ${number(last.total)} licensed` : ''));
      const times = marks(from, until);
      while (axis.children.length > times.length) axis.lastElementChild?.remove();
      while (axis.children.length < times.length) axis.append(h('span'));
      axis.querySelectorAll('span').forEach((label, i) => { setText(label, times[i].text); place(label, times[i].at); });
      point();
    },
  };
}
