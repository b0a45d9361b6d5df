// Carries OpenTelemetry's context in record headers, with the application's propagator.

import type { ContextManager, TextMapGetter, TextMapPropagator } from "@opentelemetry/api";
import type { ConsumedRecord } from "./record.js";

// All 1.x copies of @opentelemetry/api share this object. Unlike an optional import, it works
// with every loader and bundler.
const API: unique symbol = Symbol.for("opentelemetry.js.api.1");
const globals = globalThis as {
  [API]?: { context?: ContextManager; propagation?: TextMapPropagator };
};

const GETTER: TextMapGetter<ConsumedRecord> = {
  keys: (record) => record.headers.map(([name]) => name),
  get: (record, name) => record.header(name)?.toString(),
};

/** Returns the headers of the active span, such as `traceparent`. */
export function traceHeaders(): [string, string][] {
  const api = globals[API];
  if (!api?.context) return [];
  const headers: Record<string, string> = {};
  api.propagation?.inject(api.context.active(), headers, { set: Reflect.set });
  // Baggage may contain personal data, which a log would retain.
  return Object.entries(headers).filter(([name]) => name !== "baggage");
}

export function runInTrace<T>(record: ConsumedRecord, work: () => T): T {
  const { context, propagation } = globals[API] ?? {};
  if (!context || !propagation) return work();
  return context.with(propagation.extract(context.active(), record, GETTER), work);
}
