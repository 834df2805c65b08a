import io.github.seatkeeper.Options;
import io.github.seatkeeper.Seat;
import io.github.seatkeeper.Seatkeeper;
import io.github.seatkeeper.SeatkeeperException;

class Example {
  static final String KEY = "YOUR_PUBLIC_KEY"; // from "seatkeeper license keygen"

  public static void main(String[] args) throws InterruptedException {
    try (Seat seat = Seatkeeper.checkout("cad", new Options().vendorKey(KEY).reacquire(true))) {
      for (int step = 0; step < 3 && seat.waitValid(); step++) {
        System.out.println("working");
      }
    } catch (SeatkeeperException e) {
      System.err.println("no license: " + e.getMessage());
      System.exit(1);
    }
  }
}
