// Reports the records that are still buffered when the process ends.

import { setTimeout } from "node:timers/promises";

const DRAIN_TIMEOUT_MS = 5_000;

interface RecordBuffer {
  drain(): Promise<void>;
  reportUnwritten(): void;
}

const buffers = new Set<RecordBuffer>();

function report(): void {
  for (const buffer of buffers) buffer.reportUnwritten();
}

export function watchAtExit(buffer: RecordBuffer): void {
  if (!buffers.size) process.on("exit", report);
  buffers.add(buffer);
}

export function unwatchAtExit(buffer: RecordBuffer): void {
  buffers.delete(buffer);
  if (!buffers.size) process.off("exit", report);
}

/** Writes the current records and reports the rest, because a fatal signal emits no `exit`. */
export async function drainBeforeSignal(): Promise<void> {
  const drained = Promise.all(Array.from(buffers, (it) => it.drain()));
  await Promise.race([drained, setTimeout(DRAIN_TIMEOUT_MS)]);
  report();
}
