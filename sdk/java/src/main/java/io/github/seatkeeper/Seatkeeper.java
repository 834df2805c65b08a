package io.github.seatkeeper;

/** The whole licence check in one call. {@link Session} takes several seats, or waits for one. */
public final class Seatkeeper {
  private Seatkeeper() {}

  /** Takes one seat of "feature" or "feature:least version" from the environment's cluster. */
  public static Seat checkout(String feature) throws SeatkeeperException, InterruptedException {
    return checkout(feature, new Options());
  }

  /** Takes one seat, in a session that ends with it. */
  public static Seat checkout(String feature, Options options)
      throws SeatkeeperException, InterruptedException {
    Session session = new Session(options);
    try {
      return new Seat(session.grant(feature, 1, 0), session::close);
    } catch (SeatkeeperException | InterruptedException | RuntimeException e) {
      session.close();
      throw e;
    }
  }

  /** Returns the release of the library, which is that of the server it was built with. */
  public static String version() {
    return Core.C.seatkeeper_version();
  }
}
