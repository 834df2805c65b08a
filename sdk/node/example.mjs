import { checkout } from "seatkeeper";

const VENDOR_KEY = "YOUR_PUBLIC_KEY"; // from "seatkeeper license keygen"

try {
  const seat = await checkout("cad", { vendorKeys: [VENDOR_KEY], reacquire: true });
  for (let step = 0; step < 3 && (await seat.waitValid()); step++) console.log("working");
  await seat.close();
} catch (error) {
  console.error(`no license: ${error.message}`);
  process.exitCode = 1;
}
