// A listener disables a signal's default action, so the client only postpones that action.

import { drainBeforeSignal } from "./producer/exit.js";

const SIGNALS = ["SIGTERM", "SIGINT"] as const;
// How long the code after `run` has to end the process.
const EXIT_GRACE_MS = 5_000;

// All workers and producers share one listener, because Node warns about more than ten.
const running = new Set<() => void>();
const stopping = new Set<() => void>();
const producers = new Set<object>();
let postponed: NodeJS.Signals | undefined;

function addListeners(): void {
  // The listener is first, so that it can count those that were added with `once`.
  for (const name of SIGNALS)
    if (!process.listeners(name).includes(notify)) process.prependListener(name, notify);
}

function removeUnusedListeners(): void {
  if (running.size || producers.size) return;
  for (const name of SIGNALS) process.off(name, notify);
}

function notify(signal: NodeJS.Signals): void {
  // An application with its own listener decides when to exit.
  if (process.listenerCount(signal) === 1) postponed = signal;
  producers.clear();
  // Some libraries kill the process if their listener is the only one. Only jobs prevent that.
  if (running.size) process.nextTick(removeUnusedListeners);
  else {
    removeUnusedListeners();
    if (postponed) void raise(postponed);
  }
  for (const stop of running) {
    stopping.add(stop);
    stop();
  }
  running.clear();
}

async function raise(signal: NodeJS.Signals): Promise<void> {
  await drainBeforeSignal();
  for (const name of SIGNALS) process.off(name, notify);
  process.kill(process.pid, signal);
}

/**
 * Calls `stop` at the first SIGTERM or SIGINT; a second has its usual effect. Returns a function to
 * call when the worker has closed.
 */
export function onShutdown(stop: () => void): () => void {
  addListeners();
  running.add(stop);
  return () => {
    if (running.delete(stop)) removeUnusedListeners();
    if (stopping.delete(stop) && !stopping.size && postponed)
      setTimeout(raise, EXIT_GRACE_MS, postponed).unref();
  };
}

/**
 * Flushes before an unhandled SIGTERM or SIGINT, until the returned function is called. The listener
 * stays while the buffer is empty, because Node drops a pending signal when its listener is removed.
 */
export function flushOnShutdown(producer: object): () => void {
  addListeners();
  producers.add(producer);
  return () => {
    if (producers.delete(producer)) removeUnusedListeners();
  };
}
