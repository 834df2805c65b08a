/**
 * The error that a failed call throws. `message` is a description for users, and can change between
 * releases. Use `reason` to handle an error in code.
 */
export class SeatkeeperError extends Error {
  override readonly name = "SeatkeeperError";

  constructor(
    /** A stable code, such as "no_seats", "no_feature", "unreachable" or "not_genuine". */
    readonly reason: string,
    message: string,
  ) {
    super(message);
  }
}
