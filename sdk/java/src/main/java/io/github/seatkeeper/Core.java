package io.github.seatkeeper;

import com.sun.jna.Library;
import com.sun.jna.Native;
import com.sun.jna.Platform;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.ToLongFunction;

/** Bindings to libseatkeeper. */
final class Core {
  /** The C functions. A C bool is mapped to byte, because JNA's boolean has 32 bits. */
  interface Functions extends Library {
    String seatkeeper_version();

    long seatkeeper_open(String[] options, byte[] error);

    byte seatkeeper_close(long session, byte[] error);

    void seatkeeper_close_all();

    void seatkeeper_report_activity(long session);

    long seatkeeper_request(long session, String feature, int count, long waitMs, byte[] error);

    byte seatkeeper_checkin(long seat, byte[] error);

    byte seatkeeper_valid(long seat);

    byte seatkeeper_wait_valid(long seat, long timeoutMs, byte[] error);

    long seatkeeper_remaining_ms(long seat);

    int seatkeeper_wait(long seat, int known, long timeoutMs, byte[] error);

    byte seatkeeper_renew(long seat, byte[] error);

    byte seatkeeper_borrow(long seat, long termMs, byte[] error);

    byte seatkeeper_return(long seat, byte[] error);

    byte seatkeeper_detail(long seat, String name, byte[] buffer, long size, byte[] error);

    byte seatkeeper_machine_code(String vendor, byte[] buffer, long size, byte[] error);
  }

  /** The library, or null if it could not be loaded. Call {@link #requireLibrary} first. */
  static final Functions C;

  private static final SeatkeeperException LOAD_FAILURE;

  static final int PENDING = 3;
  static final int DETAIL_SIZE = 1024;

  // These constants match the layout of the C struct seatkeeper_error.
  private static final int ERROR_SIZE = 1024;
  private static final int MESSAGE_OFFSET = 64;

  /** The longest single wait in C, because a thread notices an interrupt only between calls. */
  static final long SLICE_MS = 100;

  /**
   * How long a request may still take after an interrupt. Programs often return a seat while they
   * handle an earlier interrupt, and that must succeed if the cluster is reachable.
   */
  private static final long AFTER_INTERRUPT_MS = 2000;

  static {
    // An exception in this block would reach later callers as an unexplained NoClassDefFoundError.
    Functions loaded = null;
    SeatkeeperException failure = null;
    try {
      loaded = NativeLibraryLoader.load(Functions.class);
    } catch (SeatkeeperException e) {
      failure = e;
    }
    C = loaded;
    LOAD_FAILURE = failure;

    // Only Windows needs this hook. On other systems, the library's own exit handler runs after
    // the JVM's shutdown hooks, so those hooks can still use their seats.
    if (C != null && Platform.isWindows()) {
      Runtime.getRuntime().addShutdownHook(new Thread(C::seatkeeper_close_all, "seatkeeper"));
    }
  }

  private Core() {}

  static void requireLibrary() throws SeatkeeperException {
    if (LOAD_FAILURE != null) {
      throw new SeatkeeperException("system", LOAD_FAILURE.getMessage(), LOAD_FAILURE.getCause());
    }
  }

  /** Calls a C function, and throws its error if it returns zero. */
  static long call(ToLongFunction<byte[]> function) throws SeatkeeperException {
    byte[] error = new byte[ERROR_SIZE];
    long result = function.applyAsLong(error);
    if (result == 0) {
      throw new SeatkeeperException(
          read(error), read(Arrays.copyOfRange(error, MESSAGE_OFFSET, ERROR_SIZE)));
    }
    return result;
  }

  /**
   * Like {@link #call}, but stops waiting after an interrupt and keeps the thread's interrupt
   * status. The C function then finishes in the background.
   */
  static void callInterruptibly(ToLongFunction<byte[]> function) throws SeatkeeperException {
    FutureTask<Long> task = new FutureTask<>(() -> call(function));
    startDaemon(task);
    boolean interrupted = false;
    try {
      try {
        task.get();
      } catch (InterruptedException e) {
        interrupted = true;
        task.get(AFTER_INTERRUPT_MS, TimeUnit.MILLISECONDS);
      }
    } catch (InterruptedException | TimeoutException e) {
      throw new SeatkeeperException(
          "interrupted", "the thread was interrupted; the request may still take effect");
    } catch (ExecutionException e) {
      String reason = e.getCause() instanceof SeatkeeperException s ? s.reason() : "system";
      throw new SeatkeeperException(reason, e.getCause().getMessage(), e.getCause());
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  static void startDaemon(Runnable task) {
    Thread thread = new Thread(task, "seatkeeper");
    thread.setDaemon(true);
    thread.start();
  }

  /**
   * Waits at most SLICE_MS for a state change and returns the state. Throws if the seat is lost.
   */
  static int waitBriefly(long seat, int known, long mostMs)
      throws SeatkeeperException, InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    return (int) call(error -> C.seatkeeper_wait(seat, known, Math.min(mostMs, SLICE_MS), error));
  }

  static String read(byte[] buffer) {
    return Native.toString(buffer, StandardCharsets.UTF_8);
  }

  static void refuseNul(String text) throws SeatkeeperException {
    if (text.indexOf('\0') >= 0) {
      throw new SeatkeeperException("invalid", "a name or option contains a NUL character");
    }
  }

  /** Converts a duration to milliseconds. Unlike Duration.toMillis, it does not overflow. */
  static long millis(Duration time) {
    return TimeUnit.MILLISECONDS.convert(time);
  }
}
