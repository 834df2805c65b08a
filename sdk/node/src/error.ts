/** A call failed. `message` is a sentence for people. */
export class SeatkeeperError extends Error {
  override readonly name = "SeatkeeperError";

  constructor(
    /** A word that never changes: "no_seats", "no_feature", "unreachable", "not_genuine"… */
    readonly reason: string,
    message: string,
  ) {
    super(message);
  }
}
