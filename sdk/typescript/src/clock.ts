import { performance } from "node:perf_hooks";

const MIN_SUSPEND_MS = 100;

let lastSkew = Infinity;
let suspendedMs = 0;

/**
 * Monotonic milliseconds for leases, which must also expire while the machine is suspended. Node's
 * monotonic clock stops then, so this adds the forward jumps of the wall clock.
 */
export function leaseClock(): number {
  const monotonic = performance.now();
  const skew = Date.now() - monotonic;
  if (skew - lastSkew > MIN_SUSPEND_MS) suspendedMs += skew - lastSkew;
  lastSkew = skew;
  return monotonic + suspendedMs;
}
