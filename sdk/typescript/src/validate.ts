import { inspect } from "node:util";

// Node fires longer timers immediately.
const MAX_INTEGER = 2 ** 31 - 1;

/** Checks each option that is set. */
export function requireIntegers(
  min: number,
  options: Record<string, number | undefined>,
  max = MAX_INTEGER,
): void {
  for (const [name, value] of Object.entries(options)) {
    if (value !== undefined && !(Number.isInteger(value) && value >= min && value <= max)) {
      throw new RangeError(
        `${name} must be an integer from ${min} to ${max}, not ${inspect(value)}`,
      );
    }
  }
}

/** Takes the rest of destructured options, so that a misspelled option is not ignored. */
export function rejectUnknown(rest: object): void {
  const [name] = Object.keys(rest);
  if (name !== undefined) throw new TypeError(`unknown option \`${name}\``);
}

export function requireName(name: string): string {
  if (typeof name !== "string" || !name)
    throw new TypeError(`expected a name, not ${inspect(name)}`);
  return name;
}

export function requireOffset(name: string, offset: bigint): bigint {
  if (typeof offset === "bigint" && offset === BigInt.asUintN(64, offset)) return offset;
  throw new RangeError(`${name} must be an unsigned 64-bit bigint, not ${inspect(offset)}`);
}

export function requireDelay(delayMs: number): void {
  if (!Number.isFinite(delayMs) || delayMs < 0 || delayMs > Number.MAX_SAFE_INTEGER) {
    throw new RangeError(`delayMs must be a non-negative number, not ${delayMs}`);
  }
}

export function parseAddresses(bootstrap: string | readonly string[]): string[] {
  const addresses = String(bootstrap)
    .split(",")
    .map((it) => it.trim());
  if (!addresses.every((it) => Number(/^[^/\s]+:(\d+)$/.exec(it)?.[1]) < 2 ** 16)) {
    throw new TypeError(`expected addresses of the form HOST:PORT, not "${bootstrap}"`);
  }
  return addresses;
}
