/// <reference lib="esnext.disposable" preserve="true" />
import { native } from "./native.js";

export { SeatkeeperError } from "./error.js";
export type { CheckoutOptions, SessionOptions, WaitOptions } from "./options.js";
export { type Details, Seat, type State } from "./seat.js";
export { checkout, Session } from "./session.js";

/** The library's version, which matches the server release that it was built with. */
export const version: string = native.version();
