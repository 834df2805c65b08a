package io.github.seatkeeper;

import static io.github.seatkeeper.Core.C;

import java.time.Duration;

/** Several seats with one heartbeat. Thread-safe. */
public final class Session implements AutoCloseable {
  private final long handle;

  /** Opens a session, without using the network. */
  public Session(Options options) throws SeatkeeperException {
    String[] texts = options.spell();
    for (String text : texts) {
      Core.refuseNul(text);
    }
    handle = Core.call(error -> C.seatkeeper_open(texts, error));
  }

  /** Takes one seat of "feature" or "feature:least version". */
  public Seat checkout(String feature) throws SeatkeeperException, InterruptedException {
    return checkout(feature, 1, Duration.ZERO);
  }

  /** Takes seats, and queues for up to {@code wait}. An interrupt gives up the place. */
  public Seat checkout(String feature, int count, Duration wait)
      throws SeatkeeperException, InterruptedException {
    long seat = grant(feature, count, Core.millis(wait));
    return new Seat(seat, () -> C.seatkeeper_checkin(seat, null));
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

  /** Gives back all seats, and ends the checkouts that wait. */
  @Override
  public void close() {
    C.seatkeeper_close(handle, null);
  }
}
