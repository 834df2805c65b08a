package io.github.seatkeeper;

import static io.github.seatkeeper.Core.C;

import java.time.Duration;

/**
 * A session holds any number of seats and renews them with one heartbeat. This class is
 * thread-safe.
 */
public final class Session implements AutoCloseable {
  private final long handle;

  /**
   * Opens a session. It does not use the network until the first checkout.
   *
   * @param options the options for the session
   * @throws SeatkeeperException if an option is invalid, or if the native library cannot be loaded
   */
  public Session(Options options) throws SeatkeeperException {
    Core.requireLibrary();
    String[] texts = options.spell();
    for (String text : texts) {
      Core.refuseNul(text);
    }
    handle = Core.call(error -> C.seatkeeper_open(texts, error));
  }

  /**
   * Checks out one seat, without waiting if none is free.
   *
   * @param feature a feature name such as "cad", optionally with a minimum version, as in
   *     "cad:2026.1"
   * @return the seat, which the caller must close
   * @throws SeatkeeperException if the checkout fails; the reason is {@code no_seats} if all seats
   *     are in use
   * @throws InterruptedException if the thread is interrupted, which cancels the checkout
   */
  public Seat checkout(String feature) throws SeatkeeperException, InterruptedException {
    return checkout(feature, 1, Duration.ZERO);
  }

  /**
   * Checks out seats of a feature. A matching machine license or borrowed seat is used first.
   *
   * @param feature a feature name such as "cad", optionally with a minimum version, as in
   *     "cad:2026.1"
   * @param count the number of seats
   * @param wait how long to wait in the queue if no seat is free
   * @return the seat, which the caller must close
   * @throws SeatkeeperException if the checkout fails; the reason is {@code no_seats} if all seats
   *     are in use
   * @throws InterruptedException if the thread is interrupted, which cancels the checkout
   */
  public Seat checkout(String feature, int count, Duration wait)
      throws SeatkeeperException, InterruptedException {
    long seat = grant(feature, count, Core.millis(wait));
    return new Seat(seat, this, () -> C.seatkeeper_checkin(seat, null));
  }

  long grant(String feature, int count, long waitMs)
      throws SeatkeeperException, InterruptedException {
    Core.refuseNul(feature);
    long seat = Core.call(error -> C.seatkeeper_request(handle, feature, count, waitMs, error));
    try {
      int state = Core.PENDING;
      while (state == Core.PENDING) {
        state = Core.waitBriefly(seat, state, Long.MAX_VALUE);
      }
      return seat;
    } catch (SeatkeeperException | InterruptedException e) {
      C.seatkeeper_checkin(seat, null);
      throw e;
    }
  }

  /**
   * Reports that the user is active. You can call this method for every input event. After the
   * first report, a policy's idle timeout can reclaim the session's seats when the reports stop.
   * With {@link Options#reacquire}, the next report gets them back.
   */
  public void reportActivity() {
    C.seatkeeper_report_activity(handle);
  }

  /** Releases all seats of the session, and cancels its pending checkouts. */
  @Override
  public void close() {
    C.seatkeeper_close(handle, null);
  }
}
