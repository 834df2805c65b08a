package io.github.seatkeeper;

import static io.github.seatkeeper.Core.C;

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Consumer;

/**
 * A checked-out seat. It is renewed in the background until you close it or the program exits. This
 * class is thread-safe.
 *
 * <p>If a thread is interrupted in {@link #renew}, {@link #borrow} or {@link #returnBorrowed}, the
 * call waits at most 2 more seconds and then fails with the reason {@code interrupted}. The thread
 * keeps its interrupt status, and the request may still take effect.
 */
public final class Seat implements AutoCloseable {
  /** The state of a seat. The ordinals match the values of {@code seatkeeper_state} in C. */
  public enum State {
    /** The seat has expired, was revoked or was closed. The program must stop using it. */
    LOST,
    /** The seat is valid, and the last heartbeat succeeded in time. */
    ACTIVE,
    /** The seat was not renewed in time, but is still valid during its grace period. */
    EXPIRING
  }

  /**
   * The properties of a seat and its license. The lease ID and the fencing token are unsigned.
   *
   * @param feature the name of the feature
   * @param version the highest version of the feature that the license covers
   * @param count the number of seats
   * @param leaseId the ID of the lease
   * @param fencingToken a number that increases with each grant, which a service can verify
   *     together with the lease ID to check that the lease is current
   * @param borrowed whether the seat is borrowed for offline use
   * @param licenseId the ID of the license
   * @param customer the customer that the license was issued to
   * @param vendor the vendor that issued the license
   * @param variant free text from the vendor, such as an edition
   * @param expires when the license expires, or empty if it never does
   */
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
  private final Session session;
  private final Runnable giveBack;

  Seat(long handle, Session session, Runnable giveBack) {
    this.handle = handle;
    this.session = session;
    this.giveBack = giveBack;
  }

  /**
   * Returns whether the program may use the seat now. The check reads the local clock and does not
   * use the network.
   */
  public boolean isValid() {
    return C.seatkeeper_valid(handle) != 0;
  }

  /** Returns whether the seat is lost and the library is trying to get it again. */
  public boolean isReacquiring() {
    return settled(0).isEmpty();
  }

  /**
   * Returns whether the seat is valid, but first waits while it {@link #isReacquiring}. If the
   * result is false, {@link #ensureValid} explains why.
   *
   * @throws InterruptedException if the thread is interrupted while it waits
   */
  public boolean waitValid() throws InterruptedException {
    return waitValid(ChronoUnit.CENTURIES.getDuration());
  }

  /**
   * Like {@link #waitValid()}, but returns false if the seat is still lost after the timeout.
   *
   * @param timeout the longest time to wait
   * @throws InterruptedException if the thread is interrupted while it waits
   */
  public boolean waitValid(Duration timeout) throws InterruptedException {
    long began = System.nanoTime();
    long left = Core.millis(timeout);
    while (left > 0) {
      Optional<Boolean> valid = settled(Math.min(left, Core.SLICE_MS));
      if (valid.isPresent()) {
        return valid.get();
      }
      if (Thread.interrupted()) {
        throw new InterruptedException();
      }
      left = Core.millis(timeout.minusNanos(System.nanoTime() - began));
    }
    return isValid();
  }

  /** Returns whether the seat is valid, or empty if the library is still trying to get it. */
  private Optional<Boolean> settled(long withinMs) {
    try {
      if (!isValid()) {
        Core.call(error -> C.seatkeeper_wait_valid(handle, withinMs, error));
      }
      return Optional.of(true);
    } catch (SeatkeeperException lost) {
      return lost.reason().equals("reacquiring") ? Optional.empty() : Optional.of(false);
    }
  }

  /** Calls {@link Session#reportActivity} for the seat's session. */
  public void reportActivity() {
    session.reportActivity();
  }

  /**
   * Calls a listener with the current state, and then after each change until the seat is closed.
   * The listener can get the same state twice in a row: when the seat has a new fencing token, and
   * when the library starts or stops trying to get a lost seat again.
   *
   * @param listener runs on a daemon thread, whose uncaught exception handler gets its exceptions
   */
  public void onChange(Consumer<State> listener) {
    Objects.requireNonNull(listener, "listener");
    Core.startDaemon(() -> watch(listener));
  }

  private void watch(Consumer<State> listener) {
    String seen = "";
    try {
      while (true) {
        String revision = detail("revision");
        if (!revision.equals(seen)) {
          seen = revision;
          notifyListener(listener);
        }
        Thread.sleep(Core.SLICE_MS);
      }
    } catch (SeatkeeperException | InterruptedException closed) {
      // A closed seat no longer changes.
    }
  }

  private void notifyListener(Consumer<State> listener) {
    try {
      listener.accept(state());
    } catch (RuntimeException e) {
      Thread thread = Thread.currentThread();
      thread.getUncaughtExceptionHandler().uncaughtException(thread, e);
    }
  }

  /**
   * Checks that the seat is valid.
   *
   * @throws SeatkeeperException if the seat is not valid; the exception explains why
   */
  public void ensureValid() throws SeatkeeperException {
    Core.call(error -> C.seatkeeper_wait(handle, 0, 0, error));
  }

  /** Returns the current state of the seat. */
  public State state() {
    return State.values()[C.seatkeeper_wait(handle, 0, 0, null)];
  }

  /** Returns how long the seat stays valid without further contact with the cluster. */
  public Duration remaining() {
    return Duration.ofMillis(C.seatkeeper_remaining_ms(handle));
  }

  /**
   * Waits until the state differs from {@code known}, the seat is closed or the timeout has passed.
   *
   * @param known the state that the caller last saw
   * @param timeout the longest time to wait
   * @return the current state
   * @throws InterruptedException if the thread is interrupted while it waits
   */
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

  /**
   * Returns the current properties of the seat and its license.
   *
   * @throws SeatkeeperException if the seat is closed
   */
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

  /**
   * Returns whether the seat comes from a machine license.
   *
   * @throws SeatkeeperException if the seat is closed
   */
  public boolean isFromMachineLicense() throws SeatkeeperException {
    return Boolean.parseBoolean(detail("machine_license"));
  }

  /**
   * Returns a value that the vendor signed into the license, such as a limit on cores.
   *
   * @param key the name of the attribute, whose case is ignored
   * @return the value, or empty if the attribute is missing or empty
   * @throws SeatkeeperException if the seat is closed
   */
  public Optional<String> attribute(String key) throws SeatkeeperException {
    Core.refuseNul(key);
    return Optional.of(detail("attribute." + key)).filter(value -> !value.isEmpty());
  }

  private String detail(String name) throws SeatkeeperException {
    byte[] buffer = new byte[Core.DETAIL_SIZE];
    Core.call(error -> C.seatkeeper_detail(handle, name, buffer, buffer.length, error));
    return Core.read(buffer);
  }

  /**
   * Renews the seat immediately, or checks it out again if it was lost. Valid seats are renewed
   * automatically, and {@link Options#reacquire} recovers lost ones, so few programs need this
   * method.
   *
   * @throws SeatkeeperException if the renewal fails, or if an operator revoked the seat
   */
  public void renew() throws SeatkeeperException {
    Core.callInterruptibly(error -> C.seatkeeper_renew(handle, error));
  }

  /**
   * Borrows the seat, so that this and later runs of the program can use it offline.
   *
   * @param term how long to borrow the seat for
   * @throws SeatkeeperException if borrowing is denied or the cluster is unreachable
   */
  public void borrow(Duration term) throws SeatkeeperException {
    Core.callInterruptibly(error -> C.seatkeeper_borrow(handle, Core.millis(term), error));
  }

  /**
   * Returns a borrowed seat to the cluster early, and closes it.
   *
   * @throws SeatkeeperException if the seat is not borrowed or the cluster is unreachable
   */
  public void returnBorrowed() throws SeatkeeperException {
    Core.callInterruptibly(error -> C.seatkeeper_return(handle, error));
    close();
  }

  /**
   * Releases the seat. If the cluster is unreachable, the seat becomes free when its lease expires.
   * A borrowed seat stays borrowed.
   */
  @Override
  public void close() {
    giveBack.run();
  }
}
