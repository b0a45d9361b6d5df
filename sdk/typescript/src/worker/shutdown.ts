const SIGNALS = ["SIGTERM", "SIGINT"] as const;

// All workers share one listener, because Node warns about more than ten.
const callbacks = new Set<() => void>();

function remove(callback: () => void): void {
  callbacks.delete(callback);
  if (!callbacks.size) for (const name of SIGNALS) process.off(name, notify);
}

function notify(): void {
  for (const callback of callbacks) {
    remove(callback);
    callback();
  }
}

/** Handles the first SIGTERM or SIGINT; a second has its usual effect. Returns a function to cancel. */
export function onShutdown(callback: () => void): () => void {
  if (!callbacks.size) for (const name of SIGNALS) process.on(name, notify);
  callbacks.add(callback);
  return () => remove(callback);
}
