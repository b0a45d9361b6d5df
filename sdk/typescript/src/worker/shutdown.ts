// A listener disables a signal's default action, so workers only postpone that action.

import { drainBeforeSignal } from "../producer/exit.js";

const SIGNALS = ["SIGTERM", "SIGINT"] as const;
// How long the code after `run` has to end the process.
const EXIT_GRACE_MS = 5_000;

// All workers share one listener, because Node warns about more than ten.
const running = new Set<() => void>();
const stopping = new Set<() => void>();
let postponed: NodeJS.Signals | undefined;

function removeListeners(): void {
  for (const name of SIGNALS) process.off(name, notify);
}

function notify(signal: NodeJS.Signals): void {
  // An application with its own listener decides when to exit.
  if (process.listenerCount(signal) === 1) postponed = signal;
  // Some libraries kill the process if their listener is the only one.
  process.nextTick(removeListeners);
  for (const stop of running) {
    stopping.add(stop);
    stop();
  }
  running.clear();
}

async function raise(signal: NodeJS.Signals): Promise<void> {
  await drainBeforeSignal();
  process.kill(process.pid, signal);
}

/**
 * Calls `stop` at the first SIGTERM or SIGINT; a second has its usual effect. Returns a function to
 * call when the worker has closed.
 */
export function onShutdown(stop: () => void): () => void {
  // The listener is first, so that it can count those that were added with `once`.
  if (!running.size) for (const name of SIGNALS) process.prependListener(name, notify);
  running.add(stop);
  return () => {
    if (running.delete(stop) && !running.size) removeListeners();
    if (stopping.delete(stop) && !stopping.size && postponed)
      setTimeout(raise, EXIT_GRACE_MS, postponed).unref();
  };
}
