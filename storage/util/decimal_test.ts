import * as fc from "fast-check";
import { assertEquals, assertMatch } from "./testing/assert.ts";
import { formatDecimal, isTooLarge, parseUnits } from "./decimal.ts";

Deno.test("decimal: numbers are added exactly, and texts that are not valid numbers are refused", () => {
  const sum = (a: string, b: string) => formatDecimal(parseUnits(a)! + parseUnits(b)!);
  assertEquals(
    [sum("0", "0.1"), sum("0.1", "0.2"), sum("10.50", "0.1"), sum("5.0e3", "+200"), sum("-1", "1")],
    ["0.1", "0.3", "10.6", "5200", "0"],
  );
  assertEquals(
    [sum("1", "1e-9"), sum(".5", "-1."), sum("1e30", "1"), sum("0", "-4e-18")],
    ["1.000000001", "-0.5", `1${"0".repeat(29)}1`, "0"],
  );
  for (const text of ["", ".", "abc", " 1", "0x10", "1e999", "1e99999", "9".repeat(2_000)]) {
    assertEquals(parseUnits(text), null);
  }
  assertEquals([isTooLarge(parseUnits("9e307")!), isTooLarge(2n * parseUnits("9e307")!)], [false, true]);
});

Deno.test("decimal: sums are exact, and each number is written in only one way", async () => {
  const digits = fc.bigInt(-(10n ** 40n), 10n ** 40n);
  await fc.assert(fc.property(digits, digits, fc.nat(17), (a, b, places) => {
    const sum = formatDecimal(parseUnits(`${a}e-${places}`)! + parseUnits(`${b}e-${places}`)!);
    assertEquals(parseUnits(sum), (a + b) * 10n ** BigInt(17 - places));
    assertMatch(sum, /^(?!-0$)-?(?:0|[1-9]\d*)(?:\.\d{0,16}[1-9])?$/); // no exponent, and no needless zeros
  }));
});
