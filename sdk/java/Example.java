import io.github.seatkeeper.Seat;
import io.github.seatkeeper.Seatkeeper;
import io.github.seatkeeper.SeatkeeperException;

class Example {
  public static void main(String[] args) throws InterruptedException {
    try (Seat seat = Seatkeeper.checkout("cad")) {
      for (int step = 0; step < 3 && seat.isValid(); step++) {
        System.out.println("working");
      }
    } catch (SeatkeeperException e) {
      System.err.println("no license: " + e.getMessage());
      System.exit(1);
    }
  }
}
