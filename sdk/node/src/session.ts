import { constants } from "node:os";
import { setTimeout } from "node:timers/promises";
import { isMainThread } from "node:worker_threads";
import { SeatkeeperError } from "./error.js";
import { attempt, call, cString, milliseconds, native, PENDING } from "./native.js";
import { type CheckoutOptions, type SessionOptions, spell } from "./options.js";
import { LONGEST_PAUSE_MS, Seat } from "./seat.js";

const openSessions = new Set<Session>();

process.on("exit", () => {
  if (isMainThread) native.closeAll();
  else for (const session of openSessions) session[Symbol.dispose]();
});

// Without a listener, Node's own handler ends the process. A listener of ours would keep Ctrl-C
// from ending a busy event loop, so the library goes in front of that handler instead. On Windows
// it could not step aside for a listener that is added later.
function closeOnSignals(): void {
  if (!isMainThread || process.platform === "win32") return;
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    if (process.listenerCount(signal) === 0) native.closeOnSignal(constants.signals[signal]);
  }
}

/** Several seats with one heartbeat. Opening it uses no network. */
export class Session implements Disposable, AsyncDisposable {
  readonly #handle: number;

  constructor(options: SessionOptions = {}) {
    this.#handle = call(native.open, [...spell(options).map(cString), null]);
    openSessions.add(this);
    if (!options.keepSignals) closeOnSignals();
  }

  /** Takes seats of "feature" or "feature:least version". */
  async checkout(feature: string, options: CheckoutOptions = {}): Promise<Seat> {
    const seat = await this.grant(feature, options);
    return new Seat(seat, {
      [Symbol.dispose]: () => native.checkin(seat, null),
      [Symbol.asyncDispose]: async () => {
        await attempt(native.checkin, seat);
      },
    });
  }

  /** @internal */
  async grant(
    feature: string,
    { count = 1, waitMs = 0, signal, ...rest }: CheckoutOptions,
  ): Promise<number> {
    const [unknown] = Object.keys(rest);
    if (unknown)
      throw new SeatkeeperError(
        "invalid",
        `option ${unknown}: a session's checkout takes count, waitMs and signal`,
      );
    if ((count | 0) !== count)
      throw new SeatkeeperError("invalid", `count ${count}: want a whole number of seats`);
    signal?.throwIfAborted();
    const seat = call(native.request, this.#handle, cString(feature), count, milliseconds(waitMs));
    try {
      for (let pause = 1; call(native.wait, seat, PENDING, 0) === PENDING; pause *= 2) {
        await setTimeout(Math.min(pause, LONGEST_PAUSE_MS), undefined, { signal });
      }
      return seat;
    } catch (error) {
      await attempt(native.checkin, seat);
      throw error;
    }
  }

  /** Gives back all seats, and ends the checkouts that wait. */
  async close(): Promise<void> {
    await attempt(native.close, this.#handle);
    openSessions.delete(this);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Blocks for up to two seconds: prefer `await using`. */
  [Symbol.dispose](): void {
    native.close(this.#handle, null);
    openSessions.delete(this);
  }
}

/** The whole licence check: {@link Session.checkout} in a session that ends with the seat. */
export async function checkout(
  feature: string,
  { count, waitMs, signal, ...options }: CheckoutOptions & SessionOptions = {},
): Promise<Seat> {
  const session = new Session(options);
  try {
    return new Seat(await session.grant(feature, { count, waitMs, signal }), session);
  } catch (error) {
    await session.close();
    throw error;
  }
}
