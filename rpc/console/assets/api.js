// The API client. Requests go to the page's own origin, and followers forward them to the leader. The access token is
// sent only in the Authorization header.

// ROOT is the path at which the API is served. It is '/' unless a reverse proxy serves the node under a subpath.
const ROOT = new URL('..', location.href).pathname;

// Each subpath has its own key, so that an access token is not sent to another cluster behind the same proxy.
const STORE = ROOT === '/' ? 'seatkeeper-token' : `seatkeeper-token:${ROOT}`;

// The access token is kept in localStorage, so all tabs share it. A cookie would also be sent to other ports of the
// same host.
export const token = {
  get: () => localStorage.getItem(STORE) ?? '',
  /** @param {string} value */
  set: (value) => (value ? localStorage.setItem(STORE, value) : localStorage.removeItem(STORE)),
  /** @param {() => void} listener is called when another tab signs in or out */
  onChange: (listener) => addEventListener('storage', (e) => { if (e.key === STORE || e.key === null) listener(); }),
};

/** @type {Record<string, string>} replaces the messages that the server words for programs */
const PLAIN = {
  unknown_outcome: 'the cluster did not confirm the change in time; it is safe to try again',
  not_leader: 'the cluster has no leader at the moment; try again shortly',
};

// Problem is an error response from the API, or a failure to reach the API.
export class Problem extends Error {
  /** @param {number} code @param {{message?: string, reason?: string} | null} body */
  constructor(code, body) {
    super(PLAIN[body?.reason ?? ''] || body?.message || `the server returned HTTP ${code}`);
    this.status = code;
    this.reason = body?.reason ?? '';
    // unanswered is true if a change may have been made. A proxy's error has no reason.
    this.unanswered = ['unknown_outcome', 'unreachable'].includes(this.reason) || (code >= 500 && !this.reason);
  }
}

/** @param {Record<string, string>} more */
export function headers(more) {
  /** @type {Record<string, string>} */
  const out = { 'X-Seatkeeper-Console': '1', 'X-Seatkeeper-Forward': '1', ...more };
  if (token.get()) out.Authorization = `Bearer ${token.get()}`;
  return out;
}

// status returns the real HTTP status of a response. The server sends errors to the dashboard as 200 with the real
// status in a header, so that expected errors do not fill the browser's console.
export const status = (/** @type {Response} */ resp) => Number(resp.headers.get('X-Seatkeeper-Status')) || resp.status;

/** @param {Response} resp */
export async function toProblem(resp) {
  let body = null;
  const text = await resp.text();
  try { body = JSON.parse(text); } catch { // the response did not come from the API
    if (resp.headers.get('Content-Type')?.startsWith('text/plain')) body = { message: text.trim().slice(0, 300) };
  }
  return new Problem(status(resp), body);
}

/** @param {object | null} [params] */
const query = (params) => {
  const q = new URLSearchParams();
  for (const [key, value] of Object.entries(params ?? {})) {
    for (const item of [value].flat()) if (item) q.append(key, item);
  }
  return q.size ? `?${q}` : '';
};

// TIMEOUT limits one request. It is a little longer than the server's own timeout of ten seconds.
const TIMEOUT = 12_000;

// A report can take much longer. The server allows it 15 minutes, so REPORT_TIMEOUT only detects a dead connection.
export const REPORT = /^\/v1\/(usage|denials|plan|changes)/;
const REPORT_TIMEOUT = 16 * 60_000;

// A node computes two reports at once. Further ones wait here, so that they do not occupy the browser's few connections.
let freeSlots = 2;
/** @type {((value?: unknown) => void)[]} */
const waiting = [];

/** @param {string} method @param {string} path @param {object | null} [params] @param {object} [body] @param {AbortSignal} [signal] */
export async function call(method, path, params, body, signal = new AbortController().signal) {
  const once = (/** @type {number} */ timeout) => request(method, path, params, body, AbortSignal.any([signal, AbortSignal.timeout(timeout)]));
  const send = (/** @type {number} */ timeout) => (method === 'GET' ? retried(() => once(timeout), ['overloaded'], 1000) : once(timeout));
  if (!REPORT.test(path)) return send(TIMEOUT);
  if (--freeSlots < 0) await new Promise((resolve) => { waiting.push(resolve); });
  return send(REPORT_TIMEOUT).finally(() => { freeSlots++; waiting.shift()?.(); });
}

/** @param {string} method @param {string} path @param {object | null | undefined} params @param {object | undefined} body @param {AbortSignal} signal */
async function request(method, path, params, body, signal) {
  let resp;
  try {
    resp = await fetch(`..${path}${query(params)}`, {
      method, headers: headers(body ? { 'Content-Type': 'application/json' } : {}), body: body && JSON.stringify(body),
      cache: 'no-store', credentials: 'omit', redirect: 'error', signal,
    });
    if (status(resp) < 400) return await resp.json();
  } catch { // browsers word network errors differently, and none of them is helpful
    const changes = method !== 'GET' && !/\/(check|preview|plan)$/.test(path) && !(body && 'dry_run' in body);
    throw new Problem(0, { reason: 'unreachable', message: `${location.host} is unreachable${changes ? '; the change may have been applied, and it is safe to try again' : ''}` });
  }
  throw await toProblem(resp);
}

/** @type {<P extends keyof Api.GET>(path: P, params?: Api.GET[P]['request'], signal?: AbortSignal) => Promise<Api.GET[P]['response']>} */
export const get = (path, params, signal) => call('GET', path, params, undefined, signal);
/** @type {<P extends keyof Api.POST>(path: P, body: Api.POST[P]['request'], signal?: AbortSignal) => Promise<Api.POST[P]['response']>} */
export const post = (path, body, signal) => call('POST', path, null, body, signal);

const RETRIES = 10;

/** @param {number} ms */
export const pause = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

/**
 * retried repeats an idempotent request while it fails for one of the reasons. By default, it outlasts an election.
 * @template T @param {() => Promise<T>} send
 */
export async function retried(send, reasons = ['not_leader', 'unknown_outcome'], delay = 500) {
  for (let i = 0; ; i++) {
    try {
      return await send();
    } catch (err) {
      if (i === RETRIES || !(err instanceof Problem) || !reasons.includes(err.reason)) throw err;
      await pause(delay);
    }
  }
}

/**
 * convert asks the node to apply a rule or a format of the command line.
 * @param {'price' | 'license-request'} name @param {Record<string, string>} params
 * @returns {Promise<{price: number, request: string}>}
 */
export async function convert(name, params) {
  const resp = await fetch(`${name}?${new URLSearchParams(params)}`, { cache: 'no-store', credentials: 'omit' }).catch(() => null);
  if (!resp) throw new Problem(0, { message: 'this node is unreachable' });
  if (!resp.ok) throw await toProblem(resp);
  const answer = await resp.json();
  if (answer.refusal) throw new Problem(400, { message: answer.refusal });
  return answer;
}
