import { SeatkeeperError } from "./error.js";

/**
 * Options for opening a session. Connection settings that you omit are read from the environment.
 */
export interface SessionOptions {
  /**
   * The addresses of the nodes, separated by commas, such as "https://a:7800,https://b:7800", or
   * a connection string. Defaults to SEATKEEPER_ADDR, or else to the connection that "seatkeeper
   * connect" has saved.
   */
  servers?: string;
  /**
   * Your program's own file with a connection string. If it exists, it takes precedence over the
   * connection that "seatkeeper connect" has saved.
   */
  connectionFile?: string;
  /**
   * Your public keys. If set, a seat is accepted only if its license was signed with one of them.
   */
  vendorKeys?: readonly string[];
  /**
   * A machine license file, or a directory of *.lic files. They work without a server, and a
   * checkout tries them first. Requires vendor keys.
   */
  licensePath?: string;
  /** Whether to reject licenses that are not bound to their cluster. Requires vendor keys. */
  requireBound?: boolean;
  /**
   * Whether to reject a cluster that was copied or rolled back to an earlier state. Requires vendor
   * keys.
   */
  refuseForked?: boolean;
  /**
   * A name under which the session is saved, so that the program gets the same seats back if it
   * restarts after a crash.
   */
  application?: string;
  /**
   * The file in which the session is saved for crash recovery. It overrides the application name.
   */
  stateFile?: string;
  /**
   * The prefix of your own environment variables. With "ACME", ACME_LICENSE_SERVERS,
   * ACME_LICENSE_TOKEN and so on take precedence over the SEATKEEPER_ variables.
   */
  envPrefix?: string;
  /** The access token. Defaults to SEATKEEPER_TOKEN. */
  token?: string;
  /** The tenant whose licenses are used. Defaults to SEATKEEPER_TENANT. */
  tenant?: string;
  /**
   * The PEM file of the CA that signed the servers' certificates. Defaults to SEATKEEPER_CACERT.
   */
  caCert?: string;
  /** The PEM file of the client certificate, for mutual TLS. Defaults to SEATKEEPER_CLIENT_CERT. */
  clientCert?: string;
  /** The PEM file of the client certificate's private key. Defaults to SEATKEEPER_CLIENT_KEY. */
  clientKey?: string;
  /**
   * The URL of an HTTP proxy to connect through, or "none" to disable the fallback to HTTPS_PROXY.
   * Defaults to SEATKEEPER_PROXY.
   */
  proxy?: string;
  /**
   * Whether followers forward requests to the leader instead of redirecting the client. This is
   * rarely needed, because the SDK falls back to forwarding by itself.
   */
  forward?: boolean;
  /**
   * The user name to check out seats for. Defaults to the user that the access token is scoped to,
   * or else to the login name.
   */
  user?: string;
  /** The host name to check out seats for. Defaults to the name of this machine. */
  host?: string;
  /** The project that usage is attributed to. */
  project?: string;
  /** A stable identifier of the workload, such as a pod or virtual machine. */
  instanceId?: string;
  /** The name of the booking whose seats are used. Defaults to SEATKEEPER_BOOKING. */
  booking?: string;
  /**
   * The directory in which borrowed seats are stored. Defaults to SEATKEEPER_BORROW_FOLDER, or else
   * to a directory in the user's configuration directory.
   */
  borrowFolder?: string;
  /** How many milliseconds a call tries to reach the cluster. Defaults to 30000. */
  timeoutMs?: number;
  /**
   * Whether to leave signal handling unchanged. By default, the library releases all seats before a
   * signal terminates the process.
   */
  keepSignals?: boolean;
  /**
   * The variant that the license must have, such as an edition. By default, any variant is
   * accepted.
   */
  variant?: string;
  /** The display name, for licenses that share seats by display. */
  display?: string;
  /** Any text, such as a job ID, for licenses that share seats by "vendor". */
  vendorDefined?: string;
  /** Whether to use unbooked seats if the booking does not exist. */
  bookingOptional?: boolean;
  /**
   * The file in which each cluster's log position is recorded, in order to detect a copied or
   * rolled-back cluster. Requires vendor keys.
   */
  markFile?: string;
  /**
   * The longest time in milliseconds between two heartbeats, if it is shorter than the server's
   * interval. The minimum is 10000.
   */
  checkIntervalMs?: number;
  /** How many milliseconds a call waits for one node. Defaults to 2000. */
  attemptTimeoutMs?: number;
  /**
   * How many times a call tries all nodes. The minimum is 3. By default, a call retries until its
   * timeout.
   */
  retryCount?: number;
  /**
   * The longest delay in milliseconds between two rounds of retries. Defaults to 5000, and the
   * minimum is 1000.
   */
  retryIntervalMs?: number;
  /**
   * Whether to check out a lost seat again in the background, for example after the machine has
   * slept, and to wait in the queue if no seat is free. The seat is not valid until then. A seat
   * that an operator revoked stays lost.
   */
  reacquire?: boolean;
}

/** Options for one checkout. */
export interface CheckoutOptions {
  /** The number of seats. Defaults to 1. */
  count?: number;
  /** How many milliseconds to wait in the queue if no seat is free. Defaults to 0. */
  waitMs?: number;
  /** Cancels the checkout and removes it from the queue. */
  signal?: AbortSignal;
}

/** Options for a call that can wait. */
export interface WaitOptions {
  /** Makes the call reject. A request that was already sent may still take effect. */
  signal?: AbortSignal;
}

/** Converts the options to the "name=value" strings that seatkeeper_open accepts. */
export function spell(options: SessionOptions): string[] {
  return Object.entries(options).flatMap(([name, value]) => {
    if (name === "vendorKeys") {
      // Reject a missing key, which would otherwise silently disable license verification.
      if (!Array.isArray(value) || value.length === 0) {
        throw new SeatkeeperError("invalid", "vendorKeys must be an array of one or more keys");
      }
      return value.map((key) => `vendor_key=${key}`);
    }
    if (value === undefined || value === null) return [];
    return `${name.replace(/[A-Z]/g, "_$&").toLowerCase()}=${value}`;
  });
}
