import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.seatkeeper.Options;
import io.github.seatkeeper.Seat;
import io.github.seatkeeper.Seatkeeper;
import io.github.seatkeeper.SeatkeeperException;
import io.github.seatkeeper.Session;
import java.io.PrintStream;
import java.nio.file.Path;
import java.time.Duration;
import java.time.ZoneOffset;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;

/** Conformance test driver. ../../conformance/doc_test.go describes its commands. */
class Driver {
  static final Duration HOUR = Duration.ofHours(1);
  static final Scanner input = new Scanner(System.in, UTF_8);
  static final Map<String, Seat> seats = new HashMap<>();
  static String key;
  static volatile Seat.State heard;

  public static void main(String[] args) throws Exception {
    var output = new PrintStream(System.out, true, UTF_8);
    var options = new Options().application("sdktest").user("Zoë 李").vendorKey(args[0]);
    options.proxy(args[1]).variant(args[2]).vendorDefined(args[3]).display(args[4]);
    var session = new Session(options);
    key = args[0];
    while (input.hasNext()) {
      try {
        output.println(run(session, input.next(), input.next()));
      } catch (SeatkeeperException e) {
        output.println(e.reason() + ": " + e.getMessage());
      }
    }
  }

  static Object run(Session session, String command, String feature) throws Exception {
    Seat seat = seats.get(feature);
    switch (command) {
      case "take" -> seats.put(feature, session.checkout(feature));
      case "queue" -> seats.put(feature, session.checkout(feature, 1, HOUR));
      case "keep" -> seats.put(feature, keep(feature));
      case "licensed" -> seats.put(feature, licensed(feature));
      case "code" -> {
        return Seatkeeper.machineCode(feature);
      }
      case "interrupt" -> interrupt(seat);
      case "renew" -> seat.renew();
      case "borrow" -> seat.borrow(HOUR);
      case "return" -> seat.returnBorrowed();
      case "checkin" -> seat.close();
      case "cancel" -> cancel(session, feature);
      case "tuned" -> new Session(tuned()).checkout(feature);
      case "strain" -> strain();
      case "lose" -> {
        for (var state = seat.state(); state != Seat.State.LOST; ) {
          state = seat.waitForChange(state, HOUR);
        }
      }
      default -> {
        return ask(seat, command);
      }
    }
    return "ok";
  }

  static Object ask(Seat seat, String command) throws Exception {
    return switch (command) {
      case "valid" -> seat.isValid();
      case "machine" -> seat.isFromMachineLicense();
      case "await" -> seat.waitValid();
      case "active" -> {
        seat.reportActivity();
        yield seat.waitValid();
      }
      case "reacquiring" -> seat.isReacquiring();
      case "heard" -> heard == Seat.State.LOST ? "lost" : "valid";
      case "remaining" -> seat.remaining().toMillis();
      case "show" -> {
        seat.ensureValid();
        var d = seat.details();
        int year = d.expires().orElseThrow().atOffset(ZoneOffset.UTC).getYear();
        yield "%s %s %s %s %s"
            .formatted(d.leaseId(), d.fencingToken(), d.borrowed(), d.customer(), year);
      }
      case "terms" -> {
        var d = seat.details();
        int year = d.expires().orElseThrow().atOffset(ZoneOffset.UTC).getYear();
        yield "%s/%s/%s/%s"
            .formatted(d.vendor(), d.variant(), year, seat.attribute("Cores").orElse("none"));
      }
      default -> "unknown command";
    };
  }

  static Seat keep(String feature) throws Exception {
    var options = new Options().vendorKey(key).reacquire(true).timeout(HOUR);
    Seat seat = Seatkeeper.checkout(feature, options.connectionFile(Path.of("connection.txt")));
    seat.onChange(state -> heard = state);
    return seat;
  }

  static Seat licensed(String feature) throws Exception {
    var options = new Options().vendorKey(key).licensePath(Path.of("licénses 李"));
    return Seatkeeper.checkout(feature, options);
  }

  static void interrupt(Seat seat) throws Exception {
    var soon = CompletableFuture.delayedExecutor(200, TimeUnit.MILLISECONDS);
    soon.execute(Thread.currentThread()::interrupt);
    try {
      throw new AssertionError("the wait returned " + seat.waitValid());
    } catch (InterruptedException expected) {
      soon.execute(Thread.currentThread()::interrupt);
    }
    try {
      seat.renew();
      throw new AssertionError("the renewal succeeded");
    } catch (SeatkeeperException e) {
      if (!Thread.interrupted() || !e.reason().equals("interrupted")) {
        throw e;
      }
    }
  }

  static Options tuned() {
    return new Options()
        .vendorKey(key)
        .bookingOptional(true)
        .markFile(Path.of("marks"))
        .checkInterval(HOUR)
        .attemptTimeout(Duration.ofMillis(1500))
        .retryCount(5)
        .retryInterval(Duration.ofSeconds(2));
  }

  static void cancel(Session session, String feature) throws InterruptedException {
    var waiting = new Thread(new FutureTask<>(() -> session.checkout(feature, 1, HOUR)));
    waiting.start();
    input.next();
    waiting.interrupt();
    waiting.join();
  }

  /** The JVM detects a stack overflow with SIGSEGV, so this checks that its handler is intact. */
  static void strain() {
    try {
      descend();
    } catch (StackOverflowError expected) {
      System.gc();
    }
  }

  static int descend() {
    return descend() + 1;
  }
}
