import { setTimeout } from "node:timers/promises";
import { SeatkeeperError } from "./error.js";
import { callAsync, checked, cString, milliseconds, native } from "./native.js";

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
  readonly #owned: Disposable & AsyncDisposable;

  /** @internal */
  constructor(handle: bigint, owned: Disposable & AsyncDisposable) {
    this.#handle = handle;
    this.#owned = owned;
  }

  /**
   * Whether the program may use the seat now. The check reads the local clock and does not use the
   * network.
   */
  get valid(): boolean {
    return native.valid(this.#handle);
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
  async waitForChange(known: State, { signal }: { signal?: AbortSignal } = {}): Promise<State> {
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
   * automatically, so you mainly need this after the machine has been asleep or offline.
   *
   * @throws {@link SeatkeeperError} if the renewal fails, or if an operator revoked the seat.
   */
  async renew(): Promise<void> {
    await callAsync(() => native.renew(this.#handle));
  }

  /**
   * Borrows the seat, so that this and later runs of the program can use it offline for `termMs`
   * milliseconds.
   *
   * @throws {@link SeatkeeperError} if borrowing is denied or the cluster is unreachable.
   */
  async borrow(termMs: number): Promise<void> {
    const term = milliseconds(termMs);
    await callAsync(() => native.borrow(this.#handle, term));
  }

  /**
   * Returns a borrowed seat to the cluster early, and closes it.
   *
   * @throws {@link SeatkeeperError} if the seat is not borrowed or the cluster is unreachable.
   */
  async returnBorrowed(): Promise<void> {
    await callAsync(() => native.return(this.#handle));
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
