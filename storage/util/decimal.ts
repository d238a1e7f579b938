/**
 * Exact decimal numbers, for counters. In binary fractions, 0.1 + 0.2 is not 0.3. So a number is kept here as a whole
 * number of units, and a unit is 10^-17, because Redis shows at most 17 digits after the point.
 */

/** The maximum number of digits after the decimal point. */
const FRACTION_DIGITS = 17;
/** The maximum number of digits before the decimal point. Clients may use doubles, which cannot hold longer numbers. */
const WHOLE_DIGITS = 308;
/** The maximum length of a text that is parsed as a number. Parsing a million digits would take seconds. */
const TEXT_CHARACTERS = 1_024;

const LARGEST = 10n ** BigInt(WHOLE_DIGITS + FRACTION_DIGITS);

/** Read a number such as `10`, `-1.5` or `3e2`, in units of 10^-17. Null if it is not a number, or too large. */
export function parseUnits(text: string): bigint | null {
  const found = text.length <= TEXT_CHARACTERS &&
    /^([+-]?)(\d*)(?:\.(\d*))?(?:e([+-]?\d{1,4}))?$/i.exec(text);
  if (!found) return null;
  const [, sign, whole, fraction = "", exponent = "0"] = found;
  if (whole === "" && fraction === "") return null;
  const digits = BigInt(whole! + fraction);
  // Clamp the decimal shift. A larger shift would give the same result (zero or too large), but its power of ten would
  // be slow to compute.
  const wanted = Number(exponent) + FRACTION_DIGITS - fraction.length;
  const shift = Math.max(-text.length - 1, Math.min(wanted, WHOLE_DIGITS + FRACTION_DIGITS));
  const units = shift >= 0 ? digits * 10n ** BigInt(shift) : rounded(digits, 10n ** BigInt(-shift));
  if (isTooLarge(units)) return null;
  return sign === "-" ? -units : units;
}

/** Parses a 64-bit integer. Returns null unless the text is in canonical form: `+1` and `01` are rejected. */
export function parseInt64(text: string): bigint | null {
  const number = /^(0|-?[1-9]\d{0,18})$/.test(text) ? BigInt(text) : null;
  return number !== null && BigInt.asIntN(64, number) === number ? number : null;
}

function rounded(digits: bigint, divisor: bigint): bigint {
  return (digits + divisor / 2n) / divisor;
}

/** Whether a number has too many digits before the point, so that {@link parseUnits} could not read it back. */
export function isTooLarge(units: bigint): boolean {
  return units >= LARGEST || units <= -LARGEST;
}

/** Write a number without an exponent, and without zeros at the end of the fraction. */
export function formatDecimal(units: bigint): string {
  const digits = String(units < 0n ? -units : units).padStart(FRACTION_DIGITS + 1, "0");
  const fraction = digits.slice(-FRACTION_DIGITS).replace(/0+$/, "");
  const sign = units < 0n ? "-" : "";
  return `${sign}${digits.slice(0, -FRACTION_DIGITS)}${fraction === "" ? "" : `.${fraction}`}`;
}
