/// <reference lib="esnext.disposable" preserve="true" />
import { checked, cString, native } from "./native.js";

export { SeatkeeperError } from "./error.js";
export type { CheckoutOptions, SessionOptions, WaitOptions } from "./options.js";
export { type Details, Seat, type State } from "./seat.js";
export { checkout, Session } from "./session.js";

/** The library's version, which matches the server release that it was built with. */
export const version: string = native.version();

/**
 * Returns this machine's code, for which you sign a machine license.
 *
 * @param vendor - The vendor name in your public key. Each vendor gets a different code.
 * @throws {@link SeatkeeperError} if the operating system has no machine ID, as in many containers.
 */
export function machineCode(vendor: string): string {
  return checked(native.machineCode(cString(vendor)));
}
