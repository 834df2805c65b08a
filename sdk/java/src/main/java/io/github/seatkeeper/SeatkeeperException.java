package io.github.seatkeeper;

/** A call failed. The message is a sentence for people. */
public final class SeatkeeperException extends Exception {
  private static final long serialVersionUID = 1;

  private final String reason;

  SeatkeeperException(String reason, String message) {
    super(message);
    this.reason = reason;
  }

  /** Returns a word that never changes, such as {@code no_seats} or {@code unreachable}. */
  public String reason() {
    return reason;
  }
}
