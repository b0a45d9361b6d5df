// Keeps automatic commits from passing an input whose output was not written.
//
// A client cannot know which input caused which record. So a failed write of any of its producers
// stops the automatic commits of all its consumers, until the application has seen the error and
// then asks for more records.

/** A producer's failure. Its `flush` marks it as seen. */
export interface Failure {
  readonly error: unknown;
  isSeen: boolean;
}

/** What one consumer knows of failed writes. */
export class OutputWatch {
  isBlocked = false;
  /** At most one per producer. */
  #unseen = new Set<Failure>();

  onFailure(failure: Failure): void {
    this.isBlocked = true;
    for (const it of this.#unseen.add(failure)) if (it.isSeen) this.#unseen.delete(it);
  }

  /** Throws, once, a failure that the application has not seen. */
  onRequest(): void {
    if (!this.isBlocked) return;
    const failure = [...this.#unseen].find((it) => !it.isSeen);
    this.#unseen.clear();
    this.isBlocked = failure !== undefined;
    if (failure) throw failure.error;
  }
}

/** The non-transactional producers of a client, and the consumers that watch them. */
export class Outputs {
  /** `drain` waits for the results of all records that the producer has accepted so far. */
  readonly producers = new Set<{ drain(): Promise<void> }>();
  readonly watches = new Set<OutputWatch>();

  async areWritten(watch: OutputWatch): Promise<boolean> {
    await Promise.all(Array.from(this.producers, (it) => it.drain()));
    return !watch.isBlocked;
  }
}
