import { checkout } from "seatkeeper";

try {
  const seat = await checkout("cad", { reacquire: true });
  for (let step = 0; step < 3 && (await seat.waitValid()); step++) console.log("working");
  await seat.close();
} catch (error) {
  console.error(`no license: ${error.message}`);
  process.exitCode = 1;
}
