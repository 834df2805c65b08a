package io.github.seatkeeper;

/**
 * Checks out a single seat in one call. To hold several seats or to wait for a free one, use a
 * {@link Session}.
 *
 * <pre>{@code
 * try (Seat seat = Seatkeeper.checkout("cad", new Options().vendorKey(KEY).reacquire(true))) {
 *   while (seat.waitValid()) {
 *     work();
 *   }
 * }
 * }</pre>
 */
public final class Seatkeeper {
  private Seatkeeper() {}

  /**
   * Checks out one seat from the cluster that {@code SEATKEEPER_ADDR} names.
   *
   * @param feature a feature name such as "cad", optionally with a minimum version, as in
   *     "cad:2026.1"
   * @return the seat, which the caller must close
   * @throws SeatkeeperException if the checkout fails; the reason is {@code no_seats} if all seats
   *     are in use
   * @throws InterruptedException if the thread is interrupted, which cancels the checkout
   */
  public static Seat checkout(String feature) throws SeatkeeperException, InterruptedException {
    return checkout(feature, new Options());
  }

  /**
   * Checks out one seat in a new session, which is closed together with the seat.
   *
   * @param feature a feature name such as "cad", optionally with a minimum version, as in
   *     "cad:2026.1"
   * @param options the options for the session
   * @return the seat, which the caller must close
   * @throws SeatkeeperException if the checkout fails; the reason is {@code no_seats} if all seats
   *     are in use
   * @throws InterruptedException if the thread is interrupted, which cancels the checkout
   */
  public static Seat checkout(String feature, Options options)
      throws SeatkeeperException, InterruptedException {
    Session session = new Session(options);
    try {
      return new Seat(session.grant(feature, 1, 0), session, session::close);
    } catch (SeatkeeperException | InterruptedException | RuntimeException e) {
      session.close();
      throw e;
    }
  }

  /**
   * Returns this machine's code, for which you sign a machine license.
   *
   * @param vendor the vendor name in your public key; each vendor gets a different code
   * @throws SeatkeeperException if the operating system has no machine ID, as in many containers
   */
  public static String machineCode(String vendor) throws SeatkeeperException {
    Core.requireLibrary();
    Core.refuseNul(vendor);
    byte[] buffer = new byte[Core.DETAIL_SIZE];
    Core.call(error -> Core.C.seatkeeper_machine_code(vendor, buffer, buffer.length, error));
    return Core.read(buffer);
  }

  /**
   * Returns the library's version, which matches the server release that it was built with.
   *
   * @throws UnsatisfiedLinkError if the native library cannot be loaded
   */
  public static String version() {
    try {
      Core.requireLibrary();
    } catch (SeatkeeperException e) {
      throw new UnsatisfiedLinkError(e.getMessage());
    }
    return Core.C.seatkeeper_version();
  }
}
