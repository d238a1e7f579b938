import { shopDuringFaults } from "./faults.ts";

for (const seed of [1, 2, 3]) {
  Deno.test(`during faults, a cart loses no line, and no removed line comes back (seed ${seed})`, async () => {
    await shopDuringFaults(seed);
  });
}
