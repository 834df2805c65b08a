import { setTimeout } from "node:timers/promises";
import { isMainThread } from "node:worker_threads";
import { SeatkeeperError } from "./error.js";
import { checked, cString, milliseconds, native, PENDING, release } from "./native.js";
import { type CheckoutOptions, type SessionOptions, spell } from "./options.js";
import { LONGEST_PAUSE_MS, Seat } from "./seat.js";

// The addon closes a worker's sessions in a cleanup hook. Node skips the main thread's hooks after
// process.exit() and after an uncaught exception.
if (isMainThread) process.on("exit", () => native.closeAll());

function checkIn(seat: bigint): Promise<void> {
  return release(
    () => native.checkin(seat),
    () => native.checkinSync(seat),
  );
}

/**
 * A session holds any number of seats and renews them with one heartbeat. For a single feature, the
 * {@link checkout} function is simpler.
 */
export class Session implements Disposable, AsyncDisposable {
  readonly #handle: bigint;

  /**
   * Opens a session. It does not use the network until the first checkout.
   *
   * @throws {@link SeatkeeperError} if an option is invalid.
   */
  constructor(options: SessionOptions = {}) {
    this.#handle = checked(native.open(spell(options).map(cString)));
    if (!options.keepSignals) native.closeOnSignals();
  }

  /**
   * Checks out seats of a feature. A matching machine license or borrowed seat is used first.
   *
   * @param feature - A feature name such as "cad", optionally with a minimum version, as in
   * "cad:2026.1".
   * @throws {@link SeatkeeperError} if the checkout fails. The reason is "no_seats" if all seats
   * are in use.
   */
  async checkout(feature: string, options: CheckoutOptions = {}): Promise<Seat> {
    const seat = await this.grant(feature, options);
    return new Seat(seat, this, {
      [Symbol.dispose]: () => native.checkinSync(seat),
      [Symbol.asyncDispose]: () => checkIn(seat),
    });
  }

  /** @internal */
  async grant(
    feature: string,
    { count = 1, waitMs = 0, signal, ...rest }: CheckoutOptions,
  ): Promise<bigint> {
    const [unknown] = Object.keys(rest);
    if (unknown)
      throw new SeatkeeperError(
        "invalid",
        `unknown option ${unknown}: Session.checkout accepts only count, waitMs and signal`,
      );
    if ((count | 0) !== count)
      throw new SeatkeeperError("invalid", `count ${count} is invalid: it must be an integer`);
    signal?.throwIfAborted();
    const seat = checked(
      native.request(this.#handle, cString(feature), count, milliseconds(waitMs)),
    );
    try {
      for (let pause = 1; checked(native.state(seat)) === PENDING; pause *= 2) {
        await setTimeout(Math.min(pause, LONGEST_PAUSE_MS), undefined, { signal });
      }
      return seat;
    } catch (error) {
      await checkIn(seat);
      throw error;
    }
  }

  /**
   * Reports that the user is active. You can call this method for every input event. After the
   * first report, a policy's idle timeout can reclaim the session's seats when the reports stop.
   * With the option `reacquire`, the next report gets them back.
   */
  reportActivity(): void {
    native.reportActivity(this.#handle);
  }

  /** Releases all seats of the session, and cancels its pending checkouts. */
  async close(): Promise<void> {
    await release(
      () => native.close(this.#handle),
      () => native.closeSync(this.#handle),
    );
  }

  /** Calls {@link close} at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Closes the session synchronously. This can block for two seconds, so prefer `await using`. */
  [Symbol.dispose](): void {
    native.closeSync(this.#handle);
  }
}

/**
 * Checks out seats of a feature in a new session, which is closed together with the seat. To hold
 * several features, use a {@link Session}.
 *
 * @param feature - A feature name such as "cad", optionally with a minimum version, as in
 * "cad:2026.1".
 * @throws {@link SeatkeeperError} if the checkout fails. The reason is "no_seats" if all seats are
 * in use.
 * @example
 * ```ts
 * await using seat = await checkout("cad", { vendorKeys: [VENDOR_KEY], reacquire: true });
 * while (await seat.waitValid()) await work();
 * ```
 */
export async function checkout(
  feature: string,
  { count, waitMs, signal, ...options }: CheckoutOptions & SessionOptions = {},
): Promise<Seat> {
  const session = new Session(options);
  try {
    return new Seat(await session.grant(feature, { count, waitMs, signal }), session, session);
  } catch (error) {
    await session.close();
    throw error;
  }
}
