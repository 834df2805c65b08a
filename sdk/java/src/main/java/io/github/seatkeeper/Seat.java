package io.github.seatkeeper;

import static io.github.seatkeeper.Core.C;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;

/** A granted seat, kept until it is closed or the program ends. Thread-safe. */
public final class Seat implements AutoCloseable {
  /** The states, in the order of their numbers in C. */
  public enum State {
    /** Run out, taken back or closed. */
    LOST,
    /** The last heartbeat was answered in time. */
    ACTIVE,
    /** A heartbeat was missed; the program may go on during the grace. */
    EXPIRING
  }

  /** What was granted, and by which licence. Lease id and fencing token are unsigned. */
  public record Details(
      String feature,
      String version,
      int count,
      long leaseId,
      long fencingToken,
      boolean borrowed,
      String licenseId,
      String customer,
      String vendor,
      String variant,
      Optional<Instant> expires) {}

  private final long handle;
  private final Runnable giveBack;

  Seat(long handle, Runnable giveBack) {
    this.handle = handle;
    this.giveBack = giveBack;
  }

  /** Returns whether the program may go on. Reads the clock, not the network. */
  public boolean isValid() {
    return C.seatkeeper_valid(handle) != 0;
  }

  /** Throws why the seat is not valid. */
  public void ensureValid() throws SeatkeeperException {
    Core.call(error -> C.seatkeeper_wait(handle, 0, 0, error));
  }

  /** Returns the state at this moment. */
  public State state() {
    return State.values()[C.seatkeeper_wait(handle, 0, 0, null)];
  }

  /** Returns how long the seat stays valid if nothing more is heard from the cluster. */
  public Duration remaining() {
    return Duration.ofMillis(C.seatkeeper_remaining_ms(handle));
  }

  /** Returns the state once it is not {@code known}, the seat is closed or the time is over. */
  public State waitForChange(State known, Duration timeout) throws InterruptedException {
    long began = System.nanoTime();
    long left = Core.millis(timeout);
    while (left > 0) {
      try {
        State now = State.values()[Core.waitBriefly(handle, known.ordinal(), left)];
        if (now != known) {
          return now;
        }
      } catch (SeatkeeperException lost) {
        if (known != State.LOST || lost.reason().equals("closed")) {
          return State.LOST;
        }
      }
      left = Core.millis(timeout.minusNanos(System.nanoTime() - began));
    }
    return state();
  }

  /** Returns what was granted, and by which licence. */
  public Details details() throws SeatkeeperException {
    return new Details(
        detail("feature"),
        detail("version"),
        Integer.parseInt(detail("count")),
        Long.parseUnsignedLong(detail("lease_id")),
        Long.parseUnsignedLong(detail("fencing_token")),
        Boolean.parseBoolean(detail("borrowed")),
        detail("license_id"),
        detail("customer"),
        detail("vendor"),
        detail("variant"),
        Optional.of(detail("expires")).filter(text -> !text.isEmpty()).map(Instant::parse));
  }

  private String detail(String name) throws SeatkeeperException {
    byte[] buffer = new byte[Core.DETAIL_SIZE];
    Core.call(error -> C.seatkeeper_detail(handle, name, buffer, buffer.length, error));
    return Core.read(buffer);
  }

  /** Renews the seat now, or takes a lost one again. */
  public void renew() throws SeatkeeperException {
    Core.call(error -> C.seatkeeper_renew(handle, error));
  }

  /** Makes the seat usable without network, in this run and later ones. */
  public void borrow(Duration term) throws SeatkeeperException {
    Core.call(error -> C.seatkeeper_borrow(handle, Core.millis(term), error));
  }

  /** Gives a borrowed seat back before its end, and closes it. */
  public void returnBorrowed() throws SeatkeeperException {
    Core.call(error -> C.seatkeeper_return(handle, error));
    close();
  }

  /** Gives the seat back. If the cluster is away, it comes back by expiry. */
  @Override
  public void close() {
    giveBack.run();
  }
}
