// `JSON.stringify` throws on a bigint, and offsets are bigints.

/** Replaces each bigint with a number, or with a string if a number would lose digits. */
export function withoutBigints(value: unknown): unknown {
  if (typeof value === "bigint")
    return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
  if (Array.isArray(value)) return value.map(withoutBigints);
  if (typeof value !== "object" || !value || ArrayBuffer.isView(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, it]) => [name, withoutBigints(it)]));
}

function toJSON(this: object): unknown {
  return withoutBigints(this);
}

/** Adds a hidden `toJSON`, so that the result still equals a plain object. */
export function withToJson<T extends object>(result: T): T {
  return Object.defineProperty(result, "toJSON", { value: toJSON, writable: true });
}

/** Also covers each part of a response. */
export function withNestedToJson<T>(response: T): T {
  if (typeof response !== "object" || !response || ArrayBuffer.isView(response)) return response;
  Object.values(response).forEach(withNestedToJson);
  return withToJson(response);
}
