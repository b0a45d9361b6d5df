import { rejectUnknown } from "./validate.js";

/** Selects the records that match every part that is set. */
export interface Filter {
  /** The exact routing key. */
  key?: string;
  /** An AMQP topic pattern, such as `orders.*.paid`. */
  pattern?: string;
  /** An SNS filter policy on the headers. */
  headers?: Record<string, unknown>;
  /** An SNS filter policy on the JSON value. */
  value?: Record<string, unknown>;
}

/** An empty list selects all records. */
export function encodeFilters(filters: readonly Filter[]): Partial<Record<keyof Filter, string>>[] {
  if (!Array.isArray(filters)) throw new TypeError("expected an array of filters");
  if (!filters.length) return [{}];
  return filters.map(({ key, pattern, headers, value, ...rest }: Filter) => {
    rejectUnknown(rest);
    return { key, pattern, headers: JSON.stringify(headers), value: JSON.stringify(value) };
  });
}
