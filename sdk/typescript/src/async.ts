// Waiting and cancellation.

import { setMaxListeners } from "node:events";
import { AbortError } from "./errors.js";

export interface Cancellable {
  /** Makes the operation fail with an `AbortError`. */
  signal?: AbortSignal;
}

export class Deferred<T = void> {
  resolve!: (value: T) => void;
  reject!: (error: unknown) => void;
  readonly promise = new Promise<T>((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
}

/** Aborts with any parent, or on disposal. Unlike `AbortSignal.any`, it detaches from its parents. */
export class Scope extends AbortController {
  readonly #detachers: ((() => void) | undefined)[];
  readonly #end = () => this[Symbol.dispose]();

  constructor(...parents: (AbortSignal | undefined)[]) {
    super();
    setMaxListeners(Infinity, this.signal);
    this.#detachers = parents.map((it) => it && onAbort(it, this.#end));
    if (parents.some((it) => it?.aborted)) this.#end();
  }

  [Symbol.dispose](): void {
    for (const detach of this.#detachers) detach?.();
    this.abort("the scope ended");
  }
}

export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw abortError(signal, false);
}

export function abortError(signal: AbortSignal, indefinite: boolean): AbortError {
  return new AbortError("the operation was aborted", {
    retriable: true,
    indefinite,
    cause: signal.reason,
  });
}

// Waits share a listener, because Node warns about more than ten, and adds each in linear time.
const abortCallbacks = new WeakMap<AbortSignal, Set<() => void>>();

function notifyAborted(this: AbortSignal): void {
  for (const callback of abortCallbacks.get(this)!) callback();
}

/** Calls back when the signal aborts. Returns a function to cancel. */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  const callbacks = abortCallbacks.get(signal) ?? new Set();
  if (!callbacks.size) signal.addEventListener("abort", notifyAborted);
  abortCallbacks.set(signal, callbacks.add(callback));
  return () => {
    callbacks.delete(callback);
    if (!callbacks.size) signal.removeEventListener("abort", notifyAborted);
  };
}

/** Ends the wait when the signal aborts. The work itself continues. */
export function abortable<T>(
  work: Promise<T>,
  signal: AbortSignal | undefined,
  indefinite = false,
): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    const abort = () => reject(abortError(signal, indefinite));
    if (signal.aborted) abort();
    void work.then(resolve, reject).finally(onAbort(signal, abort));
  });
}

/** A condition variable. */
export class Condition {
  readonly #waiters = new Set<() => void>();

  /** Resolves at the next notification, the timeout or the abort, whichever is first. */
  wait(timeoutMs = Infinity, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", wake);
        this.#waiters.delete(wake);
        resolve();
      };
      const timer = timeoutMs === Infinity ? undefined : setTimeout(wake, Math.max(0, timeoutMs));
      signal?.addEventListener("abort", wake);
      this.#waiters.add(wake);
    });
  }

  notify(): void {
    for (const wake of this.#waiters) wake();
  }
}

/** Returns false if the signal has aborted. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<boolean> {
  await new Condition().wait(ms, signal);
  return !signal?.aborted;
}

export class Mutex {
  #last: Promise<unknown> = Promise.resolve();

  run<T>(work: () => T | Promise<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => {});
    return result;
  }
}

/** Returns a function that gives the delay before each retry. The first retry is immediate. */
export function backoff(): () => number {
  let limitMs = 0;
  return () => {
    const delayMs = limitMs * (0.5 + Math.random() / 2);
    limitMs = Math.min(1000, 2 * limitMs || 20);
    return delayMs;
  };
}

/** Ends the wait after a time. The work itself continues. */
export function withTimeout<T>(
  work: Promise<T>,
  timeoutMs: number | undefined,
  expired: () => Error,
): Promise<T> {
  if (timeoutMs === undefined) return work;
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(expired()), Math.max(0, timeoutMs));
    void work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

const TIMEOUT_STEPS = 30;

/** Like `setTimeout`, but a blocked event loop uses up only one step. Cancel it with `clearInterval`. */
export function setSteppedTimeout(callback: () => void, timeoutMs: number): NodeJS.Timeout {
  let steps = 0;
  const timer = setInterval(() => {
    if (++steps < TIMEOUT_STEPS) return;
    clearInterval(timer);
    callback();
  }, timeoutMs / TIMEOUT_STEPS);
  return timer;
}
