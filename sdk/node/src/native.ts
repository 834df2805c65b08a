// Loads the Node-API addon, which contains libseatkeeper. Its source is in ../addon.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { SeatkeeperError } from "./error.js";

export const PENDING = 3;

type Failure = [reason: string, message: string];
/** The result of a call that runs on its own thread. It is `undefined` if the call succeeded. */
type Outcome = Promise<Failure | undefined>;

/** The functions of seatkeeper.h. A synchronous function that fails sets `lastError`. */
interface Addon {
  version(): string;
  lastError(): Failure;
  /** The session is closed automatically when the calling thread exits or is terminated. */
  open(options: string[]): bigint;
  close(session: bigint): Outcome;
  closeSync(session: bigint): void;
  closeAll(): void;
  /** Releases all seats on SIGINT and SIGTERM, unless the program listens for that signal. */
  closeOnSignals(): void;
  reportActivity(session: bigint): void;
  request(session: bigint, feature: string, count: number, waitMs: number): bigint;
  checkin(seat: bigint): Outcome;
  checkinSync(seat: bigint): void;
  valid(seat: bigint): boolean;
  /** Calls seatkeeper_wait_valid without waiting. The result is `undefined` for a valid seat. */
  checkValid(seat: bigint): Failure | undefined;
  remainingMs(seat: bigint): number;
  state(seat: bigint): number;
  detail(seat: bigint, name: string): string | undefined;
  machineCode(vendor: string): string | undefined;
  renew(seat: bigint): Outcome;
  borrow(seat: bigint, termMs: number): Outcome;
  return(seat: bigint): Outcome;
}

const platform = `${process.platform}-${process.arch}`;
const file = join(__dirname, "../native", platform, "seatkeeper.node");
if (!existsSync(file)) {
  throw new SeatkeeperError(
    "system",
    `the native library ${file} is missing: if you use a bundler, mark the package "seatkeeper" as external; ` +
      `if the package has no library for ${platform}, build it with "make sdk" on that platform`,
  );
}

export const native: Addon = require(file);

/** Returns the result of a synchronous call, or throws its error if the call failed. */
export function checked<T extends bigint | number | string>(result: T | undefined): T {
  if (result === undefined || result === 0 || result === 0n) {
    throw new SeatkeeperError(...native.lastError());
  }
  return result;
}

// Each blocking call needs a thread, so excess calls wait in a queue.
const MAX_THREADS = 32;
let calls = 0;
const waiting: (() => void)[] = [];

/** Runs a blocking call, and rejects with its error if it fails. */
export async function callAsync(start: () => Outcome): Promise<void> {
  if (++calls > MAX_THREADS) await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    const failure = await start();
    if (failure) throw new SeatkeeperError(...failure);
  } finally {
    calls--;
    waiting.shift()?.();
  }
}

/** Like {@link callAsync}, but rejects when `signal` is aborted. The call then finishes unseen. */
export async function callAbortably(start: () => Outcome, signal?: AbortSignal): Promise<void> {
  signal?.throwIfAborted();
  await new Promise<void>((resolve, reject) => {
    const abort = () => reject(signal?.reason);
    signal?.addEventListener("abort", abort);
    callAsync(start)
      .then(resolve, reject)
      .finally(() => signal?.removeEventListener("abort", abort));
  });
}

/**
 * Runs a call that releases seats. Errors are ignored, because seats on an unreachable cluster
 * become free when their leases expire. If no thread can be started, `fallback` blocks instead.
 */
export async function release(start: () => Outcome, fallback: () => void): Promise<void> {
  await callAsync(start).catch(fallback);
}

export function cString(text: string): string {
  if (typeof text !== "string" || text.includes("\0")) {
    throw new SeatkeeperError(
      "invalid",
      "names and options must be strings without NUL characters",
    );
  }
  return text;
}

export function milliseconds(time: number): number {
  if (!(time >= 0))
    throw new SeatkeeperError("invalid", `invalid duration ${time}: use 0 or more milliseconds`);
  return Math.ceil(Math.min(time, Number.MAX_SAFE_INTEGER));
}
