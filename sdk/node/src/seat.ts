import { setTimeout } from "node:timers/promises";
import { SeatkeeperError } from "./error.js";
import { call, callAsync, DETAIL_SIZE, milliseconds, native, readString } from "./native.js";

const STATES = ["lost", "active", "expiring"] as const;

/** "expiring": a heartbeat was missed, and the program may go on during the grace. */
export type State = (typeof STATES)[number];

/** Long waits look at the state this often: a blocking call would starve the thread pool. */
export const LONGEST_PAUSE_MS = 100;

/** What was granted, and by which licence. */
export interface Details {
  feature: string;
  version: string;
  count: number;
  leaseId: bigint;
  fencingToken: bigint;
  borrowed: boolean;
  licenseId: string;
  customer: string;
  vendor: string;
  variant: string;
  expires: Date | undefined;
}

/** A granted seat. It is renewed also while the event loop is busy, and keeps no process alive. */
export class Seat implements Disposable, AsyncDisposable {
  readonly #handle: number;
  readonly #owned: Disposable & AsyncDisposable;

  /** @internal */
  constructor(handle: number, owned: Disposable & AsyncDisposable) {
    this.#handle = handle;
    this.#owned = owned;
  }

  /** Whether the program may go on. Reads the clock, not the network. */
  get valid(): boolean {
    return native.valid(this.#handle);
  }

  /** Throws why the seat is not valid. */
  ensureValid(): void {
    call(native.wait, this.#handle, 0, 0);
  }

  get state(): State {
    return STATES[native.wait(this.#handle, 0, 0, null)];
  }

  /** How long the seat stays valid if nothing more is heard from the cluster. */
  get remainingMs(): number {
    return native.remainingMs(this.#handle);
  }

  /** Resolves to the state once it is not `known`, or the seat is closed. */
  async waitForChange(known: State, { signal }: { signal?: AbortSignal } = {}): Promise<State> {
    for (;;) {
      try {
        const state = STATES[call(native.wait, this.#handle, 0, 0)];
        if (state !== known) return state;
      } catch (error) {
        if (!(error instanceof SeatkeeperError)) throw error;
        if (known !== "lost" || error.reason === "closed") return "lost";
      }
      await setTimeout(LONGEST_PAUSE_MS, undefined, { signal });
    }
  }

  details(): Details {
    const buffer = Buffer.alloc(DETAIL_SIZE);
    const text = (name: string) => {
      call(native.detail, this.#handle, name, buffer, buffer.length);
      return readString(buffer);
    };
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

  /** Renews the seat now, or takes a lost one again. */
  async renew(): Promise<void> {
    await callAsync(native.renew, this.#handle);
  }

  /** Makes the seat usable without network, in this run and later ones. */
  async borrow(termMs: number): Promise<void> {
    await callAsync(native.borrow, this.#handle, milliseconds(termMs));
  }

  /** Gives a borrowed seat back before its end, and closes it. */
  async returnBorrowed(): Promise<void> {
    await callAsync(native.return, this.#handle);
    await this.close();
  }

  /** Gives the seat back. If the cluster is away, it comes back by expiry. */
  async close(): Promise<void> {
    await this.#owned[Symbol.asyncDispose]();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Blocks for up to two seconds: prefer `await using`. */
  [Symbol.dispose](): void {
    this.#owned[Symbol.dispose]();
  }
}
