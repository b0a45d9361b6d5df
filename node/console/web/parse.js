// Strict parsers for typed input: each returns exactly what was meant, or throws.

const INTEGER = /^[+-]?(\d+|[1-9]\d{0,2}(,\d{3})+)$/;
const DATE =
  /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d)(?::(\d\d)(?:\.(\d{1,3}))?)? ?(Z|UTC|[+-]\d\d:\d\d)?)?$/;
const DAY_MS = 86_400_000;

/** @type {Record<string, Record<string, number>>} */
export const UNITS = {
  ms: { ms: 1, s: 1e3, m: 6e4, min: 6e4, h: 3.6e6, d: DAY_MS },
  bytes: { B: 1, kB: 1e3, KiB: 1024, MB: 1e6, MiB: 1024 ** 2, GB: 1e9, GiB: 1024 ** 3 },
};

/** The time zone in which the console shows and parses times. */
export const timeZone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;

export const timeHint = () => `2026-01-31 12:00 (${timeZone()}), or 10m for ten minutes ago`;

/**
 * Accepts thousands separators, because the console prints them.
 * @param {string} typed
 * @param {string} name The field, for the error message.
 */
export function parseInteger(typed, name, { signed = false } = {}) {
  const value = INTEGER.test(typed.trim()) ? Number(typed.replaceAll(",", "")) : NaN;
  if (Number.isSafeInteger(value) && (signed || /^\s*\d/.test(typed))) return value;
  const expected = signed ? "an integer, such as -100" : "a non-negative integer, such as 1000";
  throw new Error(`Invalid ${name} "${typed}": expected ${expected}.`);
}

/**
 * Accepts spaces between bytes, because the console prints them.
 * @param {string} typed
 * @param {string} name The field, for the error message.
 */
export function parseHex(typed, name) {
  if (!/^\s*([\da-f]{2}\s*)*$/i.test(typed)) throw new Error(`Invalid ${name} "${typed}": expected pairs of hex digits, such as 00 ff.`);
  return Uint8Array.from(typed.match(/\S\S/g) ?? [], (pair) => parseInt(pair, 16));
}

/**
 * Converts an integer with a unit, such as `7d`, to the base unit.
 * @param {string} typed
 * @param {Record<string, number>} [units]
 * @returns {number | undefined}
 */
export function withUnit(typed, units = {}) {
  const [, digits, unit = ""] = typed.trim().match(/^(\d+)\s*([a-zA-Z]+)$/) ?? [];
  const value = Number(digits) * units[unit];
  return Number.isSafeInteger(value) ? value : undefined;
}

/**
 * Parses an ISO 8601 date or an age. `new Date(text)` would guess at other formats.
 * @param {string} typed
 * @param {number} now
 * @returns {number} Milliseconds since the Unix epoch.
 */
export function parseTime(typed, now) {
  /** @param {string} reason */
  const invalid = (reason) => new Error(`Invalid time "${typed}": ${reason}.`);
  const age = withUnit(typed.trim().replace(/^-/, ""), UNITS.ms);
  if (age !== undefined) return Math.max(0, now - age);

  const [, day, clock = "00:00", seconds = "00", ms = "", zone] = typed.trim().match(DATE) ?? [];
  if (!day) throw invalid(`expected ${timeHint()}`);
  const iso = `${day}T${clock}:${seconds}.${ms.padEnd(3, "0")}`;
  const wall = Date.parse(`${iso}Z`);
  // Date.parse rolls 30 February over into March.
  if (new Date(wall).toJSON() !== `${iso}Z`) throw invalid("no such date or time");

  const matches = zone ? [Date.parse(iso + zone.replace("UTC", "Z"))] : localInstants(wall);
  if (matches.length === 0) throw invalid(`a clock change skips it in ${timeZone()}`);
  if (matches.length > 1) throw invalid(`it occurs twice in ${timeZone()}; add a UTC offset`);
  if (!(matches[0] >= 0)) throw invalid("out of range");
  return matches[0];
}

/**
 * The instants at which the local clock shows `wall`: none or two around a clock change.
 * @param {number} wall
 */
function localInstants(wall) {
  /** @param {number} at */
  const offset = (at) => new Date(at).getTimezoneOffset() * 60_000;
  const candidates = new Set([wall + offset(wall - DAY_MS), wall + offset(wall + DAY_MS)]);
  return [...candidates].filter((at) => at - offset(at) === wall);
}
