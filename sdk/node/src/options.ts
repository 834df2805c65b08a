import { SeatkeeperError } from "./error.js";

/** What is left out comes from the environment. */
export interface SessionOptions {
  /** The nodes, with commas between. */
  servers?: string;
  /** Accept only seats of licences that one of these keys signed. */
  vendorKeys?: readonly string[];
  requireBound?: boolean;
  refuseForked?: boolean;
  /** A name under which the next run finds the seats of one that crashed. */
  application?: string;
  stateFile?: string;
  envPrefix?: string;
  token?: string;
  tenant?: string;
  caCert?: string;
  clientCert?: string;
  clientKey?: string;
  forward?: boolean;
  user?: string;
  host?: string;
  project?: string;
  instanceId?: string;
  booking?: string;
  borrowFolder?: string;
  /** How long a call tries to reach the cluster. */
  timeoutMs?: number;
  /** Install no signal handler. */
  keepSignals?: boolean;
}

export interface CheckoutOptions {
  /** How many seats; 1 by default. */
  count?: number;
  /** How long to queue if no seat is free; 0 by default. */
  waitMs?: number;
  /** Cancels the checkout, and gives up its place in the queue. */
  signal?: AbortSignal;
}

/** Writes the options as seatkeeper_open reads them. */
export function spell(options: SessionOptions): string[] {
  return Object.entries(options).flatMap(([name, value]) => {
    if (name === "vendorKeys") {
      // A missing key must not turn the check off.
      if (!Array.isArray(value) || value.length === 0) {
        throw new SeatkeeperError("invalid", "vendorKeys: want an array of one or more keys");
      }
      return value.map((key) => `vendor_key=${key}`);
    }
    if (value === undefined || value === null) return [];
    return `${name.replace(/[A-Z]/g, "_$&").toLowerCase()}=${value}`;
  });
}
