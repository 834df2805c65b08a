package io.github.seatkeeper;

/**
 * Thrown when a call fails. The message is a description for users, and can change between
 * releases. Use {@link #reason()} to handle an error in code.
 */
public final class SeatkeeperException extends Exception {
  private static final long serialVersionUID = 1;

  private final String reason;

  SeatkeeperException(String reason, String message) {
    super(message);
    this.reason = reason;
  }

  SeatkeeperException(String reason, String message, Throwable cause) {
    super(message, cause);
    this.reason = reason;
  }

  /** Returns a stable error code, such as {@code no_seats} or {@code unreachable}. */
  public String reason() {
    return reason;
  }
}
