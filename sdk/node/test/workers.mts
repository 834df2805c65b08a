// Usage: workers.mjs SCENARIO
// Ends worker threads that use seats. ../../conformance/hosts_test.go describes how it is run.
import { equal, ok, rejects } from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { stat } from "node:fs/promises";
import { type AddressInfo, connect, createServer } from "node:net";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";

const HOUR = 3_600_000;
const WORKERS = 3;
const [node] = (process.env.SEATKEEPER_ADDR ?? "").split(",");

// The package is imported on demand, so that some scenarios load it only in workers.
const sdk = () => import("seatkeeper");
const ready = () => parentPort?.postMessage("ready");
const idle = () => setInterval(() => {}, HOUR);

const tasks: Record<string, (servers: string) => Promise<void>> = {
  async load() {
    await sdk();
    ready();
    idle();
  },
  async close() {
    const seat = await (await sdk()).checkout("many");
    ready();
    await seat.close();
  },
  async renew() {
    const seat = await (await sdk()).checkout("many");
    ready();
    for (;;) await Promise.all([seat.renew(), seat.renew(), seat.renew()]);
  },
  async request() {
    const pending = (await sdk()).checkout("many");
    ready();
    await pending;
    idle();
  },
  async hold() {
    const { checkout } = await sdk();
    const seats = [await checkout("many"), await checkout("many")];
    ready();
    while (seats.every((seat) => seat.valid));
  },
  async queue() {
    await (await sdk()).checkout("single", { waitMs: HOUR });
  },
  async finish() {
    await (await sdk()).checkout("many");
  },
  async exit() {
    await (await sdk()).checkout("many");
    process.exit();
  },
  async fail() {
    await (await sdk()).checkout("many");
    throw new Error("the worker failed");
  },
  async stall(servers) {
    const seat = await (await sdk()).checkout("many", {
      servers,
      user: "stalled",
      forward: true,
      timeoutMs: HOUR,
    });
    ready();
    await once(parentPort as NonNullable<typeof parentPort>, "message");
    const renewals = Array.from({ length: 8 }, () => seat.renew());
    ready();
    await Promise.all(renewals);
  },
};

function start(task: string, servers = ""): Worker {
  return new Worker(new URL(import.meta.url), { workerData: { task, servers } });
}

async function terminateWhenReady(task: string): Promise<void> {
  const worker = start(task);
  await once(worker, "message");
  await worker.terminate();
}

/** Waits until the cluster lists `count` leases or queue entries. */
async function awaitCount(list: "leases" | "places", count: number): Promise<void> {
  const url = `http://${node}/v1/${list === "leases" ? "leases" : "queue"}`;
  for (const deadline = Date.now() + 60_000; ; ) {
    const response = await fetch(url);
    const found = ((await response.json()) as Record<string, unknown[]>)[list]?.length ?? 0;
    if (response.ok && found === count) return;
    ok(Date.now() < deadline, `the cluster has ${found} ${list}, want ${count}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

const scenarios: Record<string, () => Promise<void>> = {
  // Terminates workers in the middle of calls. Only the workers load the package.
  async churn() {
    for (const task of ["load", "close", "close", "renew", "request"]) {
      await terminateWhenReady(task);
    }
    await awaitCount("leases", 0);
  },

  // Ends workers in every possible way, while the main thread and another worker keep their seats.
  async holders() {
    const seat = await (await sdk()).checkout("many");
    await once(start("hold"), "message");
    await Promise.all([
      terminateWhenReady("hold"),
      once(start("finish"), "exit"),
      once(start("exit"), "exit"),
      rejects(once(start("fail"), "exit"), /the worker failed/),
    ]);
    await awaitCount("leases", 3);
    await seat.renew();
    ok(seat.valid);
    process.exit(); // while the first worker is still running
  },

  // Sends signals to processes in which only a worker has seats.
  async signaled() {
    for (const signal of ["SIGTERM", "SIGINT"] as const) {
      const child = fork(process.argv[1], ["idle"]);
      await once(child, "message");
      child.kill(signal);
      equal((await once(child, "exit"))[1], signal);
      await awaitCount("leases", 0);
    }
  },

  async idle() {
    await once(start("hold"), "message");
    process.send?.("ready");
  },

  // Terminates workers that wait in the queue.
  async queued() {
    const seat = await (await sdk()).checkout("single");
    const workers = Array.from({ length: WORKERS }, () => start("queue"));
    await awaitCount("places", WORKERS);
    await stat(".");
    await Promise.all(workers.map((worker) => worker.terminate()));
    await awaitCount("places", 0);
    ok(seat.valid);
  },

  // Terminates a worker whose calls would wait for an hour, because the network drops everything.
  async stalled() {
    let cut = false;
    const relay = createServer((near) => {
      const { hostname, port } = new URL(`http://${node}`);
      const far = connect(Number(port), hostname);
      for (const socket of [near, far]) socket.on("error", () => {}).unref();
      near.on("data", (data) => cut || far.write(data));
      far.on("data", (data) => cut || near.write(data));
    });
    await once(relay.listen(0, "127.0.0.1").unref(), "listening");
    const worker = start("stall", `127.0.0.1:${(relay.address() as AddressInfo).port}`);
    await once(worker, "message");
    cut = true;
    worker.postMessage("cut");
    await once(worker, "message");
    await stat("."); // hangs if the calls occupy libuv's pool
    equal(await worker.terminate(), 1);
  },
};

if (isMainThread) await scenarios[process.argv[2]]();
else await tasks[workerData.task](workerData.servers);
