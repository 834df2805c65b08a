// Bindings to libseatkeeper, using the Koffi FFI library.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { type KoffiFunction, load } from "koffi";
import { SeatkeeperError } from "./error.js";

export const PENDING = 3;
export const DETAIL_SIZE = 1024;
// These constants match the layout of the C struct seatkeeper_error.
const ERROR_SIZE = 1024;
const MESSAGE_OFFSET = 64;

const platform = `${process.platform}-${process.arch}`;
const suffixes: Record<string, string> = { win32: "dll", darwin: "dylib" };
const file = join(
  __dirname,
  "../native",
  platform,
  `libseatkeeper.${suffixes[process.platform] ?? "so"}`,
);
if (!existsSync(file)) {
  throw new SeatkeeperError(
    "system",
    `this package has no native library for ${platform}: build it with "make sdk" on that platform`,
  );
}
const library = load(file);

export const native = {
  version: library.func("const char *seatkeeper_version()"),
  open: library.func("uint64_t seatkeeper_open(const char **, void *)"),
  close: library.func("bool seatkeeper_close(uint64_t, void *)"),
  closeAll: library.func("void seatkeeper_close_all()"),
  closeOnSignal: library.func("void seatkeeper_close_on_signal(int)"),
  request: library.func("uint64_t seatkeeper_request(uint64_t, str, int32_t, int64_t, void *)"),
  checkin: library.func("bool seatkeeper_checkin(uint64_t, void *)"),
  valid: library.func("bool seatkeeper_valid(uint64_t)"),
  remainingMs: library.func("int64_t seatkeeper_remaining_ms(uint64_t)"),
  wait: library.func("int seatkeeper_wait(uint64_t, int, int64_t, void *)"),
  renew: library.func("bool seatkeeper_renew(uint64_t, void *)"),
  borrow: library.func("bool seatkeeper_borrow(uint64_t, int64_t, void *)"),
  return: library.func("bool seatkeeper_return(uint64_t, void *)"),
  detail: library.func("bool seatkeeper_detail(uint64_t, str, void *, size_t, void *)"),
};

export function readString(buffer: Buffer, start = 0): string {
  return buffer.toString("utf8", start, buffer.indexOf(0, start));
}

function readError(error: Buffer): SeatkeeperError {
  return new SeatkeeperError(readString(error), readString(error, MESSAGE_OFFSET));
}

/** Calls a non-blocking C function, and throws its error if it returns zero. */
export function call(fn: KoffiFunction, ...args: unknown[]): number {
  const error = Buffer.alloc(ERROR_SIZE);
  const result: number = fn(...args, error);
  if (!result) throw readError(error);
  return result;
}

// Koffi throws if too many asynchronous calls are in flight, so excess calls wait in a queue.
const MAX_IN_POOL = 32;
let inPool = 0;
const waiting: (() => void)[] = [];

/** Runs a blocking C function on the thread pool. Resolves to its error, if it fails. */
export async function attempt(
  fn: KoffiFunction,
  ...args: unknown[]
): Promise<SeatkeeperError | undefined> {
  if (++inPool > MAX_IN_POOL) await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    const error = Buffer.alloc(ERROR_SIZE);
    return (await promisify(fn.async)(...args, error)) ? undefined : readError(error);
  } finally {
    inPool--;
    waiting.shift()?.();
  }
}

/** Like attempt, but rejects with the error. */
export async function callAsync(fn: KoffiFunction, ...args: unknown[]): Promise<void> {
  const error = await attempt(fn, ...args);
  if (error) throw error;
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
