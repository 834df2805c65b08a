import { EventEmitter } from "node:events";
import { setTimeout } from "node:timers/promises";
import { SeatkeeperError } from "./error.js";
import { callAbortably, checked, cString, milliseconds, native } from "./native.js";
import type { WaitOptions } from "./options.js";
import type { Session } from "./session.js";

const STATES = ["lost", "active", "expiring"] as const;

/**
 * The state of a seat.
 *
 * - "active": the seat is valid, and the last heartbeat succeeded in time.
 * - "expiring": the seat was not renewed in time, but is still valid during its grace period.
 * - "lost": the seat has expired, was revoked or was closed.
 */
export type State = (typeof STATES)[number];

/** The polling interval of long waits. A blocking call would tie up a thread. */
export const LONGEST_PAUSE_MS = 100;

/** The properties of a seat and its license. */
export interface Details {
  /** The name of the feature. */
  feature: string;
  /** The highest version of the feature that the license covers. */
  version: string;
  /** The number of seats. */
  count: number;
  /** The ID of the lease. */
  leaseId: bigint;
  /**
   * A number that increases with each grant. A service can verify it, together with the lease ID,
   * to check that the lease is current.
   */
  fencingToken: bigint;
  /** Whether the seat is borrowed for offline use. */
  borrowed: boolean;
  /** The ID of the license. */
  licenseId: string;
  /** The customer that the license was issued to. */
  customer: string;
  /** The vendor that issued the license. */
  vendor: string;
  /** Free text from the vendor, such as an edition. */
  variant: string;
  /** When the license expires, or `undefined` if it never does. */
  expires: Date | undefined;
}

/**
 * A checked-out seat. It is renewed on a background thread, even while the event loop is busy,
 * until you close it or the thread that checked it out exits. An open seat does not keep the
 * process alive.
 */
export class Seat implements Disposable, AsyncDisposable {
  readonly #handle: bigint;
  readonly #session: Session;
  readonly #owned: Disposable & AsyncDisposable;
  // Seat does not extend EventEmitter, so that its declarations need no type definitions for Node.
  readonly #events = new EventEmitter();
  #watching = false;

  /** @internal */
  constructor(handle: bigint, session: Session, owned: Disposable & AsyncDisposable) {
    this.#handle = handle;
    this.#session = session;
    this.#owned = owned;
  }

  /**
   * Whether the program may use the seat now. The check reads the local clock and does not use the
   * network.
   */
  get valid(): boolean {
    return native.valid(this.#handle);
  }

  /** Whether the seat is lost and the library is trying to get it again. */
  get reacquiring(): boolean {
    return native.checkValid(this.#handle)?.[0] === "reacquiring";
  }

  /**
   * Resolves to whether the seat is valid, but first waits while it is {@link reacquiring}. If the
   * result is false, {@link ensureValid} explains why.
   */
  async waitValid({ signal }: WaitOptions = {}): Promise<boolean> {
    for (;;) {
      const failure = native.checkValid(this.#handle);
      if (failure?.[0] !== "reacquiring") return !failure;
      await setTimeout(LONGEST_PAUSE_MS, undefined, { signal });
    }
  }

  /** Calls {@link Session.reportActivity} for the seat's session. */
  reportActivity(): void {
    this.#session.reportActivity();
  }

  /**
   * Adds a listener that is called after each change of the seat until the seat is closed. It can
   * get the same state twice in a row: when the seat has a new fencing token, and when the library
   * starts or stops trying to get a lost seat again. A listener does not keep the process alive.
   */
  on(event: "change", listener: (state: State) => void): this {
    this.#events.on(event, listener);
    if (!this.#watching) this.#watch();
    return this;
  }

  /** Removes a listener that {@link on} has added. */
  off(event: "change", listener: (state: State) => void): this {
    this.#events.off(event, listener);
    return this;
  }

  #watch(): void {
    let seen = native.detail(this.#handle, "revision");
    const timer = setInterval(() => {
      const revision = native.detail(this.#handle, "revision");
      if (revision === undefined || this.#events.listenerCount("change") === 0) {
        clearInterval(timer);
        this.#watching = false;
      } else if (revision !== seen) {
        seen = revision;
        this.#events.emit("change", this.state);
      }
    }, LONGEST_PAUSE_MS).unref();
    this.#watching = true;
  }

  /**
   * Checks that the seat is valid.
   *
   * @throws {@link SeatkeeperError} if it is not. The error explains why.
   */
  ensureValid(): void {
    checked(native.state(this.#handle));
  }

  /** The current state of the seat. */
  get state(): State {
    return STATES[native.state(this.#handle)];
  }

  /** How many milliseconds the seat stays valid without further contact with the cluster. */
  get remainingMs(): number {
    return native.remainingMs(this.#handle);
  }

  /**
   * Waits until the state differs from `known` or the seat is closed, and resolves to the current
   * state. Rejects with an `AbortError` if `signal` is aborted.
   */
  async waitForChange(known: State, { signal }: WaitOptions = {}): Promise<State> {
    for (;;) {
      try {
        const state = STATES[checked(native.state(this.#handle))];
        if (state !== known) return state;
      } catch (error) {
        if (!(error instanceof SeatkeeperError)) throw error;
        if (known !== "lost" || error.reason === "closed") return "lost";
      }
      await setTimeout(LONGEST_PAUSE_MS, undefined, { signal });
    }
  }

  /**
   * Whether the seat comes from a machine license.
   *
   * @throws {@link SeatkeeperError} if the seat is closed.
   */
  get fromMachineLicense(): boolean {
    return checked(native.detail(this.#handle, "machine_license")) === "true";
  }

  /**
   * Returns the current properties of the seat and its license.
   *
   * @throws {@link SeatkeeperError} if the seat is closed.
   */
  details(): Details {
    const text = (name: string) => checked(native.detail(this.#handle, name));
    const expires = text("expires");
    return {
      feature: text("feature"),
      version: text("version"),
      count: Number(text("count")),
      leaseId: BigInt(text("lease_id")),
      fencingToken: BigInt(text("fencing_token")),
      borrowed: text("borrowed") === "true",
      licenseId: text("license_id"),
      customer: text("customer"),
      vendor: text("vendor"),
      variant: text("variant"),
      expires: expires ? new Date(expires) : undefined,
    };
  }

  /**
   * Returns a value that the vendor signed into the license, such as a limit on cores. The case of
   * `key` is ignored. The result is `undefined` if the attribute is missing or empty.
   *
   * @throws {@link SeatkeeperError} if the seat is closed.
   */
  attribute(key: string): string | undefined {
    return checked(native.detail(this.#handle, `attribute.${cString(key)}`)) || undefined;
  }

  /**
   * Renews the seat immediately, or checks it out again if it was lost. Valid seats are renewed
   * automatically, and the option `reacquire` recovers lost ones, so few programs need this.
   *
   * @throws {@link SeatkeeperError} if the renewal fails, or if an operator revoked the seat.
   */
  async renew({ signal }: WaitOptions = {}): Promise<void> {
    await callAbortably(() => native.renew(this.#handle), signal);
  }

  /**
   * Borrows the seat, so that this and later runs of the program can use it offline for `termMs`
   * milliseconds.
   *
   * @throws {@link SeatkeeperError} if borrowing is denied or the cluster is unreachable.
   */
  async borrow(termMs: number, { signal }: WaitOptions = {}): Promise<void> {
    const term = milliseconds(termMs);
    await callAbortably(() => native.borrow(this.#handle, term), signal);
  }

  /**
   * Returns a borrowed seat to the cluster early, and closes it.
   *
   * @throws {@link SeatkeeperError} if the seat is not borrowed or the cluster is unreachable.
   */
  async returnBorrowed({ signal }: WaitOptions = {}): Promise<void> {
    await callAbortably(() => native.return(this.#handle), signal);
    await this.close();
  }

  /**
   * Releases the seat. If the cluster is unreachable, the seat becomes free when its lease expires.
   * A borrowed seat stays borrowed.
   */
  async close(): Promise<void> {
    await this.#owned[Symbol.asyncDispose]();
  }

  /** Calls {@link close} at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Releases the seat synchronously. This can block for two seconds, so prefer `await using`. */
  [Symbol.dispose](): void {
    this.#owned[Symbol.dispose]();
  }
}
