import { isGeneratorObject } from "node:util/types";
import { inspect } from "node:util";
import { Verdict } from "../generated/ottla/v1/share_service_pb.js";
import type { ConsumedRecord } from "../record.js";
import { requireDelay } from "../validate.js";

/** Thrown by a handler to make its job a dead letter without retries. */
export class Reject extends Error {}

/** Thrown by a handler to delay its job without using up a delivery. */
export class Postpone extends Error {
  constructor(readonly delayMs: number) {
    super(`postponed by ${delayMs} ms`);
    requireDelay(delayMs);
  }
}

/** How a handler ended. It is plain data, so that it can pass between threads. */
export interface Outcome {
  verdict: Verdict;
  cause?: string;
  delayMs?: number;
  /** An unexpected error with its stack, for the log. */
  failure?: string;
}

export function outcomeOf(error: unknown): Outcome {
  if (error instanceof Reject) return { verdict: Verdict.REJECT, cause: error.message };
  if (error instanceof Postpone) return { verdict: Verdict.RETURN, delayMs: error.delayMs };
  const failure = inspect(error);
  return {
    verdict: Verdict.RELEASE,
    cause: error instanceof Error ? String(error) : failure,
    failure,
  };
}

export async function runHandler<J extends ConsumedRecord>(
  handler: (job: J) => unknown,
  job: J,
): Promise<Outcome> {
  try {
    if (isGeneratorObject(await job.withTraceContext(() => handler(job))))
      throw new TypeError("a handler must not be a generator, whose body would not run");
    return { verdict: Verdict.ACCEPT };
  } catch (error) {
    return outcomeOf(error);
  }
}
