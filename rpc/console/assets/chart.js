// Charts are inline SVG step lines, because seat counts change in jumps. Axis labels and tooltips are HTML on top of
// the SVG, so that text is not stretched when the chart is resized.
import { s, h, setText, setAttr } from './dom.js';
import { DAY, day, moment, hour, minute, number } from './format.js';

/** @typedef {{t: number, used: number, total: number}} Point total is 0 if there is no seat limit to draw */
/** @typedef {{points: Point[], from: number, until: number}} Series */

const W = 600;
const H = 100;
const MARKS = 5; // the maximum number of labels on the time axis
const STRIDES = [10, 30, 60, 300, 600, 1800, 3600, 7200, 10_800, 21_600, 43_200].map((sec) => sec * 1000);
/** @type {Record<string, number>} */
const KEYS = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageDown: -6, PageUp: 6, Home: -48, End: 48 };
const KEY_STEP = 1 / 48; // one key press moves half an hour on a 24-hour chart

/** @param {Point} p */
const inUse = (p) => number(p.used) + (p.total ? ` of ${number(p.total)}` : '');

/** @param {Series} series */
function steps({ points, from, until }) {
  const top = Math.max(1, ...points.map((p) => Math.max(p.used, p.total)));
  const x = (/** @type {number} */ t) => Math.round(((Math.max(t, from) - from) / Math.max(1, until - from)) * W * 10) / 10;
  const y = (/** @type {number} */ n) => Math.round((H - (n / top) * H) * 10) / 10;
  const line = (/** @type {'used' | 'total'} */ field) => {
    let path = '';
    points.forEach((p, i) => { path += i ? `H${x(p.t)}V${y(p[field])}` : `M${x(p.t)} ${y(p[field])}`; });
    return points.length ? `${path}H${W}` : '';
  };
  const used = line('used');
  return { top, used, area: used && `${used}V${H}H${x(points[0].t)}Z`, total: points.some((p) => p.total) ? line('total') : '' };
}

/** meter creates a bar that visualizes a value in a table row. @template T @param {(item: T) => number} share */
export function meter(share) {
  const filled = h('i', { class: 'used' });
  return { el: h('span', { class: 'bar meter' }, filled), update(/** @type {T} */ item) { filled.style.width = `${share(item) * 100 || 0}%`; } };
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

// marks returns the labels of the time axis. They fall on round local times, and each has its position as a fraction
// of the width.
/** @param {number} from @param {number} until */
function marks(from, until) {
  const width = until - from;
  const stride = STRIDES.find((x) => width / x <= MARKS) ?? Math.ceil(width / (MARKS - 1) / DAY) * DAY;
  const date = (/** @type {number} */ t) => day(t + DAY / 2).slice(width > 366 * DAY ? 0 : 5); // use noon, because daylight saving time shifts midnight
  const time = stride < 60e3 ? minute : hour;
  const shift = new Date(until).getTimezoneOffset() * 60e3;
  const out = [];
  for (let t = Math.ceil((from - shift) / stride) * stride + shift; t <= until; t += stride) {
    out.push({ at: (t - from) / Math.max(1, width), text: (stride < DAY ? time : date)(t) });
  }
  return out;
}

// place positions a label at a fraction of the chart's width, using a CSS variable.
/** @param {HTMLElement} el @param {number} share */
const place = (el, share) => el.style.setProperty('--at', share.toFixed(4));

// plot creates a full chart with axes, a title, a tooltip that follows the pointer or the arrow keys, and a summary
// for screen readers.
/** @param {string} title @param {string} note */
export function plot(title, note, { live = true } = {}) {
  const area = s('path', { class: 'area' });
  const line = s('path', { class: 'line' });
  const total = s('path', { class: 'total' });
  const svg = s('svg', { viewBox: `0 0 ${W} ${H}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    s('path', { class: 'grid', d: `M0 0H${W}M0 ${H / 2}H${W}M0 ${H}H${W}` }), area, total, line);
  const scale = ['top', 'half', 'zero'].map((kind) => h('span', { class: kind, 'aria-hidden': 'true' }));
  const now = h('span', { class: 'now num' });
  const cursor = h('i', { class: 'cursor', hidden: true });
  const tip = h('span', { class: 'tip num', hidden: true });
  const axis = h('div', { class: 'axis', 'aria-hidden': 'true' });
  const field = h('div', { class: 'field', tabindex: '0', role: 'slider', 'aria-roledescription': 'plot', 'aria-valuemin': '0', 'aria-valuemax': '100' }, svg, cursor, tip);
  const el = h('figure', { class: 'plot' },
    h('figcaption', null, h('strong', { text: title, title }), h('span', { class: 'muted', text: note }), now), h('div', { class: 'pad' }, scale, field), axis);
  /** @type {Series} */
  let shown = { points: [], from: 0, until: 1 };
  /** @type {number | null} the cursor position as a fraction of the width */
  let at = null;

  function point() {
    const { points, from, until } = shown;
    const share = at ?? 1;
    const t = from + share * (until - from);
    const p = points.findLast((q) => q.t <= t);
    const text = `${moment(t, until - from)}: ${p ? `${inUse(p)} seats` : 'no data'}`;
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
      const peak = Math.max(0, ...points.map((q) => q.used));
      const { top: most, ...p } = steps(series);
      setAttr(area, 'd', p.area || null);
      setAttr(line, 'd', p.used || null);
      setAttr(total, 'd', p.total || null);
      setAttr(field, 'aria-label', `${title} ${note}: ${live ? `${inUse(last)} seats in use now, ` : ''}peak of ${number(peak)} since ${moment(from, until - from)}`);
      [most, most % 2 ? '' : most / 2, 0].forEach((n, i) => setText(scale[i], n === '' ? '' : number(n)));
      setText(now, `${live ? `${inUse(last)}, ` : ''}peak ${number(peak)}`);
      const times = marks(from, until);
      while (axis.children.length > times.length) axis.lastElementChild?.remove();
      while (axis.children.length < times.length) axis.append(h('span'));
      axis.querySelectorAll('span').forEach((label, i) => { setText(label, times[i].text); place(label, times[i].at); });
      point();
    },
  };
}
