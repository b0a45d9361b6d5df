import { checkSignal, Mutex, withTimeout } from "../async.js";
import type { Cluster } from "../cluster.js";
import { PartitionsLostError } from "../errors.js";
import { OutputWatch } from "../outputs.js";
import type { Position } from "../record.js";
import type { Coordinator, TransactionIdentity } from "./coordinator.js";
import { nameOf, START_METADATA, UNKNOWN, type Cursor } from "./cursor.js";
import type { Fetcher } from "./fetcher.js";

export const COMMIT_INTERVAL_MS = 1_000;

/** Commits the offsets of a fetcher's partitions, one commit at a time. */
export class Committer {
  readonly outputs = new OutputWatch();
  readonly #commits = new Mutex();
  #hasLostRecords = false;
  #isClosing = false;

  constructor(
    readonly cluster: Cluster,
    private readonly coordinator: Coordinator,
    private readonly fetcher: Fetcher,
    public autoCommit: boolean,
    /** Returns undefined for a consumer that is not a member. */
    private readonly memberEpoch: () => number | undefined,
  ) {
    if (autoCommit) cluster.outputs.watches.add(this.outputs);
  }

  /** Calls back while no commit is in flight. */
  whenIdle(callback: () => void): Promise<void> {
    return this.#commits.run(callback);
  }

  onReleased(cursors: Cursor[]): void {
    this.#hasLostRecords ||= cursors.some((it) => it.afterLastRecord > it.committed);
  }

  /** Returns to the committed offsets. */
  rewind(): void {
    this.#hasLostRecords = false;
    for (const cursor of this.fetcher.cursors.values()) this.fetcher.read(cursor);
  }

  /** Returns whether any offset changed. */
  commitDelivered(transaction?: TransactionIdentity, signal?: AbortSignal): Promise<boolean> {
    this.fetcher.buffer.markProcessed();
    // The application may poll again while this commit waits for an earlier one.
    const limits = this.autoCommit
      ? undefined
      : new Map(Array.from(this.fetcher.cursors.values(), (it) => [it, it.processed]));
    return this.#commits.run(async () => {
      checkSignal(signal);
      const due = this.#due(limits);
      await this.#send(due, transaction, signal);
      if (!this.#hasLostRecords) return due.size > 0;
      this.#hasLostRecords = false;
      throw new PartitionsLostError("partitions with uncommitted records were reassigned", {
        indefinite: due.size > 0,
      });
    });
  }

  /** Omits the records that the application may still be processing. */
  commitProcessed(): Promise<void> {
    return this.#commits.run(() => this.#send(this.#due()));
  }

  commitOffsets(positions: readonly Position[]): Promise<void> {
    if (this.autoCommit) throw new TypeError("committing chosen offsets needs `autoCommit: false`");
    const cursors = this.fetcher.byName();
    const offsets = new Map<Cursor, bigint>();
    for (const position of positions) {
      const cursor = cursors.get(nameOf(position));
      if (!cursor) throw new PartitionsLostError(`${nameOf(position)} is not assigned`);
      offsets.set(cursor, position.offset);
    }
    return this.#commits.run(() => this.#send(offsets));
  }

  async commitAutomatically(): Promise<void> {
    try {
      if (this.autoCommit && !this.#isClosing) await this.#commitWritten();
    } catch (error) {
      const subject = `cannot commit in group ${this.coordinator.settings.group}`;
      this.cluster.log.warnAbout(subject, `${subject}: ${error}`);
    }
  }

  /** Commits a start at the end, because the next owner would start at a later end. */
  commitStart(cursor: Cursor, offset: bigint): Promise<void> {
    return this.#commits.run(async () => {
      if (cursor.committed !== UNKNOWN) return;
      const start = { ...cursor.partition, offset, metadata: START_METADATA };
      await this.coordinator.commit([start], () => this.#epochAsOwner([cursor]));
    });
  }

  /** Commits the processed records, unless their output may be missing. */
  #commitWritten(): Promise<void> {
    return this.#commits.run(async () => {
      const due = this.#due();
      if (due.size && (await this.cluster.outputs.areWritten(this.outputs))) await this.#send(due);
    });
  }

  #due(limits?: Map<Cursor, bigint>): Map<Cursor, bigint> {
    const due = new Map<Cursor, bigint>();
    for (const cursor of this.fetcher.cursors.values()) {
      const limit = limits ? (limits.get(cursor) ?? UNKNOWN) : cursor.processed;
      const offset = limit < cursor.processed ? limit : cursor.processed;
      if (offset !== UNKNOWN && offset !== cursor.committed) due.set(cursor, offset);
    }
    return due;
  }

  #epochAsOwner(cursors: Cursor[]): number | undefined {
    if (cursors.every((it) => this.fetcher.owns(it))) return this.memberEpoch();
    throw new PartitionsLostError("the member lost its partitions during a commit");
  }

  async #send(
    due: Map<Cursor, bigint>,
    transaction?: TransactionIdentity,
    signal?: AbortSignal,
  ): Promise<void> {
    const currentEpoch = () => this.#epochAsOwner([...due.keys()]);
    const offsets = Array.from(due, ([cursor, offset]) => ({ ...cursor.partition, offset }));
    await this.coordinator.commit(offsets, currentEpoch, transaction, signal);
    for (const [cursor, offset] of due) cursor.committed = offset;
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    const expired = () => this.cluster.timeoutError("the final commit", true);
    try {
      if (this.autoCommit)
        await withTimeout(this.#commitWritten(), this.cluster.timeoutMs, expired);
    } finally {
      this.cluster.outputs.watches.delete(this.outputs);
    }
  }
}
