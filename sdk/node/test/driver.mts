// Conformance test driver. ../../conformance/doc_test.go describes its commands.
import { rejects } from "node:assert/strict";
import { createInterface } from "node:readline";
import { checkout, machineCode, type Seat, SeatkeeperError, Session } from "seatkeeper";

const HOUR = 3_600_000;
const [key, proxy, variant, vendorDefined, display] = process.argv.slice(2);
const session = new Session({
  application: "sdktest",
  user: "Zoë 李",
  vendorKeys: [key],
  proxy,
  variant,
  vendorDefined,
  display,
});
const seats: Record<string, Seat> = {};
let heard = "active";
const lines = createInterface(process.stdin)[Symbol.asyncIterator]();

const commands: Record<string, (feature: string) => unknown> = {
  renew: (feature) => seats[feature].renew(),
  borrow: (feature) => seats[feature].borrow(HOUR),
  return: (feature) => seats[feature].returnBorrowed(),
  valid: (feature) => seats[feature].valid,
  remaining: (feature) => seats[feature].remainingMs,
  await: (feature) => seats[feature].waitValid(),
  reacquiring: (feature) => seats[feature].reacquiring,
  heard: () => (heard === "lost" ? "lost" : "valid"),
  code: machineCode,
  machine: (feature) => seats[feature].fromMachineLicense,
  async licensed(feature) {
    seats[feature] = await checkout(feature, { vendorKeys: [key], licensePath: "licénses 李" });
  },
  active(feature) {
    seats[feature].reportActivity();
    return seats[feature].waitValid();
  },
  async keep(feature) {
    const options = { vendorKeys: [key], reacquire: true, timeoutMs: HOUR };
    seats[feature] = await checkout(feature, { ...options, connectionFile: "connection.txt" });
    seats[feature].on("change", (state) => {
      heard = state;
    });
  },
  async interrupt(feature) {
    await rejects(seats[feature].waitValid({ signal: AbortSignal.timeout(200) }), {
      name: "AbortError",
    });
    await rejects(seats[feature].renew({ signal: AbortSignal.timeout(200) }), {
      name: "TimeoutError",
    });
  },
  async take(feature) {
    seats[feature] = await session.checkout(feature);
  },
  async queue(feature) {
    seats[feature] = await session.checkout(feature, { waitMs: HOUR });
  },
  async checkin(feature) {
    await using _ = seats[feature];
  },
  async cancel(feature) {
    const controller = new AbortController();
    const waiting = session.checkout(feature, { waitMs: HOUR, signal: controller.signal });
    await lines.next();
    controller.abort();
    await rejects(waiting, { name: "AbortError" });
  },
  // Makes more concurrent calls than the package has threads for.
  async strain(feature) {
    await Promise.all(Array.from({ length: 300 }, () => seats[feature].renew()));
  },
  async lose(feature) {
    for (let state = seats[feature].state; state !== "lost"; )
      state = await seats[feature].waitForChange(state);
  },
  async tuned(feature) {
    await new Session({
      vendorKeys: [key],
      bookingOptional: true,
      markFile: "marks",
      checkIntervalMs: HOUR,
      attemptTimeoutMs: 1500,
      retryCount: 5,
      retryIntervalMs: 2000,
    }).checkout(feature);
  },
  terms(feature) {
    const d = seats[feature].details();
    const cores = seats[feature].attribute("Cores") ?? "none";
    return [d.vendor, d.variant, d.expires?.getUTCFullYear(), cores].join("/");
  },
  show(feature) {
    seats[feature].ensureValid();
    const d = seats[feature].details();
    return [d.leaseId, d.fencingToken, d.borrowed, d.customer, d.expires?.getUTCFullYear()].join(
      " ",
    );
  },
};

for await (const line of lines) {
  const [command, feature] = line.split(" ");
  try {
    console.log(`${(await commands[command](feature)) ?? "ok"}`);
  } catch (error) {
    if (!(error instanceof SeatkeeperError)) throw error;
    console.log(`${error.reason}: ${error.message}`);
  }
}
