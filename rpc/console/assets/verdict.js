// Derives the dashboard's alerts (called findings in the code) from a frame. Each problem produces one finding, and
// cluster problems are listed first.
import { POINTER } from './dom.js';
import { nodeName, number, plural } from './format.js';
import { counted, ending, endsOf, featureKey, free, grouped, multiTenant, poolVersion, serverName, sum } from './pools.js';
import { featurePage } from './pages.js';
/** @import { Frame } from './stream.js' */

/**
 * @typedef {object} Finding
 * @property {'cluster' | 'seats' | 'licence'} about
 * @property {'bad' | 'warn' | 'note'} level
 * @property {string} key identifies the problem, even when the numbers in the text change
 * @property {string} [tenant]
 * @property {string} [feature]
 * @property {string} text
 * @property {string} to the URL of the section with the details
 * @property {string} [remedy]
 */

// LAG is the number of log entries that a node may fall behind before it raises an alert.
const LAG = 5000;

// REMEDY holds the suggested fix for each kind of finding.
const REMEDY = {
  leader: 'Start enough of the stopped nodes to restore quorum. If they are permanently lost, see docs/operate/disaster-recovery.md.',
  away: 'Start the node, and it will catch up. If it is permanently lost, replace it (see docs/operate/membership.md).',
  behind: 'A recently replaced node catches up by itself. Otherwise its disk or network may be too slow. Run: seatkeeper doctor',
  differ: 'Stop the node whose state differs from the others, and replace it (see docs/operate/membership.md).',
  licence: 'Upload a new license file from the vendor on the Licenses page.',
  over: 'New checkouts are denied until seats are released.',
  full: 'Check who holds the seats.',
  reserved: 'Check who the seats are reserved for.',
};

/** isRetired reports whether the node that serves this page has been retired. Only that node raises the alarm. @param {Api.StatusResponse} status */
export const isRetired = (status) => status.raised.some((a) => a.kind === 'retired');

/** @param {Finding} f */
const rank = (f) => (f.about === 'cluster' ? 0 : 3) + ['bad', 'warn', 'note'].indexOf(f.level);

/**
 * @param {Frame} frame @param {Map<string, number>} denied the recently denied attempts, by featureKey
 * @param {boolean} empty is true if the site has no pools, mirrors or debug logs
 * @returns {Finding[]}
 */
export function evaluate(frame, denied, empty) {
  const { status } = frame;
  if (isRetired(status)) return [...checkAlarms(status, [])]; // the node's view of the cluster is outdated
  const features = grouped(status.pools, featureKey);
  // If a feature lacks seats because its token pool or suite does, then only that pool raises an alert.
  const payerOf = (/** @type {Api.PoolStatus[]} */ [{ tenant, draw }]) => {
    const key = draw ? featureKey({ tenant, feature: draw.feature }) : '';
    return draw && features.get(key)?.every((p) => counted(p) && free(p) < draw.cost) ? key : '';
  };
  const blocked = grouped([...features.values()], payerOf);
  const seats = (blocked.get('') ?? []).flatMap((pools) => checkSeats(status, pools, blocked.get(featureKey(pools[0])) ?? [], denied) ?? []);
  return [...checkNodes(frame), ...seats, ...checkAlarms(status, seats), ...checkLicenses(status, empty)].toSorted((a, b) => rank(a) - rank(b));
}

/** @param {Finding['level']} level @param {string} key @param {string} text @param {string} [remedy] @returns {Finding} */
const ofCluster = (level, key, text, remedy) => ({ about: 'cluster', to: '#cluster', level, key, text, remedy });

/** @param {Frame} frame */
function* checkNodes({ status: { nodes, leader }, stale, peers }) {
  const away = nodes.filter((n) => n.role === 'unreachable').map((n) => nodeName(n.id));
  const silent = away.length === 1 ? `Node ${away[0]} is unreachable` : `Nodes ${away.join(', ')} are unreachable`;
  if (stale || !leader) {
    yield ofCluster('bad', 'leader', `No leader: checkouts will fail until quorum is restored${away.length ? `. ${silent}` : ''}`, REMEDY.leader);
  } else if (away.length) {
    // An unreachable node's role does not show whether it is a voter, so prefer the peer list.
    const voters = nodes.filter((n) => peers?.peers.find((p) => p.id === n.id)?.voter ?? n.role !== 'learner');
    const lost = voters.filter((n) => n.role === 'unreachable').length;
    const last = lost > 0 && (voters.length - lost - 1) * 2 <= voters.length;
    yield ofCluster(last ? 'bad' : 'warn', `away/${away}`, last ? `${silent}: one more node failure will stop all checkouts` : silent, REMEDY.away);
  }
  const reached = nodes.filter((n) => n.role !== 'unreachable');
  const most = Math.max(...reached.map((n) => Number(n.applied_index)));
  for (const n of reached) {
    const behind = most - Number(n.applied_index);
    if (behind > LAG) yield ofCluster('warn', `behind/${n.id}`, `Node ${nodeName(n.id)} is ${number(behind)} log entries behind`, REMEDY.behind);
  }
  const odd = reached.find((n) => reached.some((m) => m.applied_index === n.applied_index && m.state_hash && n.state_hash && m.state_hash !== n.state_hash));
  if (odd) yield ofCluster('bad', 'differ', `State divergence: nodes have different state at log index ${number(odd.applied_index)}`, REMEDY.differ);
}

/**
 * checkAlarms turns the cluster's alarms into findings. It skips alarms that another finding already covers.
 * @param {Api.StatusResponse} status @param {Finding[]} seats @returns {Generator<Finding>}
 */
function* checkAlarms(status, seats) {
  const found = new Set(seats.filter((f) => f.level !== 'note').map((f) => `${f.tenant}/${f.feature}`));
  const raised = status.raised.length ? status.raised : status.alarms.map((text) => ({ kind: text, subject: '', text })); // a leader on an older release sends only the text
  for (const [key, alarms] of grouped(raised, (a) => `${a.kind}/${a.subject}`)) {
    const [{ kind, subject }] = alarms;
    if (kind === 'grace' || (['over_use', 'soft_limit'].includes(kind) && found.has(subject))) continue;
    const [tenant, feature] = subject.split('/');
    const text = alarms.map((a) => a.text).join('; ');
    const unnamed = feature && multiTenant(status, [{ tenant }]) && !text.includes(`tenant ${tenant}`);
    const page = POINTER.exec(text)?.[0] ?? 'docs/reference/alarms.md#alarms'; // the text itself links to a section of the dashboard
    const finding = ofCluster(kind === 'retired' ? 'bad' : 'warn', key, unnamed ? `Tenant ${tenant}, ${text}` : text, `See ${page}.`);
    if (kind === 'mirror') finding.to = '#mirrors';
    yield feature ? { ...finding, about: 'seats', tenant } : finding;
  }
}

/** @param {Api.StatusResponse} status @param {Api.PoolStatus} p */
const nameOf = (status, p, version = poolVersion(p)) => `${p.feature} ${version}`.trim() + (multiTenant(status) ? ` of tenant ${p.tenant}` : '');

/** @param {Api.StatusResponse} status @param {boolean} empty @returns {Generator<Finding>} */
function* checkLicenses(status, empty) {
  const common = /** @type {const} */ ({ about: 'licence', to: '#licenses', remedy: REMEDY.licence });
  if (empty) yield { ...common, level: 'warn', key: 'unlicensed', text: 'No license is installed, so all checkouts are denied' };
  for (const p of status.pools) {
    if (p.draw?.suite) continue; // the suite's own pool has the same dates
    const server = serverName(p.external);
    const where = server && ` on ${server}`;
    const advice = server ? { to: featurePage(status, p), remedy: `Ask the vendor for a new license, and install it on ${server}.` } : {};
    for (const end of endsOf(p)) {
      const { level, text, date } = ending(status, p, end);
      if (!level) continue;
      yield { ...common, ...advice, level, tenant: p.tenant, key: `ends/${p.feature}/${p.version}/${date}${where}`, text: `${nameOf(status, p)}${where}: ${text} (valid through ${date})` };
    }
  }
}

/** @param {Api.PoolStatus} p */
const beyond = (p) => (p.uncounted ? 0 : Math.max(0, p.in_use - p.total));

/** @param {Api.PoolStatus} p */
const overdraftLeft = (p) => Math.max(0, p.overdraft_allowed - beyond(p));

/**
 * checkSeats evaluates all pools of a feature together, because a seat is valid for its own version and all lower
 * ones. A full feature raises an alert only if requests are waiting or were denied recently.
 * @param {Api.StatusResponse} status @param {Api.PoolStatus[]} pools sorted by ascending version
 * @param {Api.PoolStatus[][]} blocked the features that these pools can no longer pay for
 * @param {Map<string, number>} denied
 * @returns {Finding | undefined}
 */
function checkSeats(status, pools, blocked, denied) {
  const [first] = pools;
  /** @type {(level: Finding['level'], kind: string, text: string, remedy?: string, to?: string) => Finding} */
  const finding = (level, kind, text, remedy, to = featurePage(status, { ...first, vendor: '' })) => (
    { about: 'seats', tenant: first.tenant, feature: first.feature, key: `${kind}/${first.feature}`, level, text, remedy, to });
  const demand = (/** @type {Api.PoolStatus[]} */ of) => sum(of, (p) => p.queued) + (denied.get(featureKey(of[0])) ?? 0);
  const starved = blocked.filter(demand).map(([p]) => p.feature);
  const open = starved.length ? -1 : pools.findLastIndex((p) => p.total > 0 && (p.uncounted || free(p) > 0));
  const full = pools.slice(open + 1).filter((p) => counted(p) && p.version !== pools[open]?.version);
  const left = sum(full, overdraftLeft);
  const overdraft = left ? `The overdraft allows ${plural(left, 'more seat')}.` : '';
  const queued = Math.max(sum(pools, (p) => p.queued), sum(blocked.flat(), (p) => p.queued));
  const attempts = sum([pools, ...blocked], ([p]) => denied.get(featureKey(p)) ?? 0);
  const wait = (queued ? `, ${plural(queued, 'request')} queued` : '') + (attempts ? `, ${plural(attempts, 'attempt')} denied in the last hour` : '');

  // Skip pools whose license has expired. Their seats are either covered by a successor or reported by an alarm.
  const over = pools.find((p) => counted(p) && p.over_use > 0) ?? pools.find((p) => counted(p) && beyond(p) > 0);
  if (over) {
    const text = `${nameOf(status, over)}: ${plural(beyond(over), 'seat')} in use beyond the ${number(over.total)} licensed${wait}`;
    return finding(over.over_use ? 'bad' : 'warn', 'over', text, overdraft || (full.includes(over) ? REMEDY.over : REMEDY.full));
  }
  if (!full.length) return queued ? finding('note', 'queued', `${nameOf(status, first, '')}: ${plural(queued, 'request')} in the queue`, '', '#queue') : undefined;
  const name = nameOf(status, first, open < 0 ? '' : full[0].version);
  const lack = starved.length ? ` (needed for ${starved.slice(0, 3).join(', ')}${starved.length > 3 ? ' and others' : ''})` : '';
  if (full.every((p) => p.external?.stale)) return undefined; // the mirror has one alarm for all its pools
  if (full.some((p) => p.in_use > 0 || !p.reserved)) return wait ? finding('warn', 'full', `${name}: no seats available${lack}${wait}`, overdraft || REMEDY.full) : undefined;
  if (!wait) return undefined;
  // A mirror's headroom and the reservations of its server do not appear in the policy.
  const mirrored = full.find(({ external }) => external?.headroom || external?.reservations.length);
  if (mirrored) return finding('warn', 'reserved', `${name}: all seats are reserved on ${serverName(mirrored.external)} or kept as headroom${wait}`, REMEDY.reserved);
  const booked = full.some((p) => p.reserved > sum(p.reserved_for, (r) => r.seats));
  return finding('warn', 'reserved', `${name}: all seats are reserved${wait}`, REMEDY.reserved, booked ? '#queue' : '#policy');
}
