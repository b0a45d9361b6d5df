import { randomUUID } from "node:crypto";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { abortable, backoff, sleep } from "../async.js";
import type { Cluster, Route } from "../cluster.js";
import { NotFoundError } from "../errors.js";
import {
  GroupService,
  type FetchOffsetsResponse,
  type HeartbeatResponse,
  type TransactionOfProducerSchema,
} from "../generated/ottla/v1/group_service_pb.js";
import { toError } from "../status.js";
import { request } from "../transport.js";
import { parseKey, type Partition, type PartitionKey } from "./cursor.js";
import type { Heartbeat } from "./membership.js";

const MAX_OFFSETS_PER_COMMIT = 2_000;

export type TransactionIdentity = MessageInitShape<typeof TransactionOfProducerSchema>;

export interface Subscription {
  topics: string[];
  pattern: string | undefined;
}

interface Settings {
  group: string;
  instanceId: string | undefined;
  maxPollIntervalMs: number;
  sessionTimeoutMs: number | undefined;
  subscription: Subscription;
}

function byTopic(partitions: Partition[]) {
  const topics = new Map<string, { topicId: Uint8Array; partitions: number[] }>();
  for (const { topicId, partition } of partitions) {
    const topic = topics.get(topicId.join()) ?? { topicId, partitions: [] };
    topic.partitions.push(partition);
    topics.set(topicId.join(), topic);
  }
  return [...topics.values()];
}

/** The requests of a member to its group's coordinator. */
export class Coordinator {
  readonly #memberId = randomUUID();
  readonly #route: Route;
  #sequence = 0n;
  #failedAt = 0;
  /** From the last commit. It saves the next one a round trip. */
  #commitToken = 0n;

  constructor(
    private readonly cluster: Cluster,
    readonly settings: Settings,
  ) {
    this.#route = cluster.coordinator(settings.group);
  }

  /** Repeats a heartbeat only for a fencing token, because a retry has other contents. */
  async heartbeat(
    heartbeat: Heartbeat<PartitionKey>,
    signal: AbortSignal,
    fencingToken = heartbeat.epoch || heartbeat.isLeaving ? undefined : 0n,
  ): Promise<HeartbeatResponse> {
    const { group, instanceId, maxPollIntervalMs, sessionTimeoutMs, subscription } = this.settings;
    const { clientId } = this.cluster.transport.settings;
    const sent = request(GroupService.method.heartbeat, {
      ...(heartbeat.epoch ? {} : { instanceId, clientId, rebalanceTimeoutMs: maxPollIntervalMs }),
      group,
      memberId: this.#memberId,
      memberEpoch: heartbeat.epoch,
      sessionTimeoutMs,
      sequence: ++this.#sequence,
      fencingToken,
      subscription: heartbeat.hasSubscription ? subscription : undefined,
      owned: heartbeat.owned && { topics: byTopic(heartbeat.owned.map(parseKey)) },
      departure: heartbeat.isLeaving
        ? { case: instanceId ? "pause" : "leave", value: true }
        : undefined,
    });
    try {
      const address = await abortable(this.#route(this.#failedAt), signal);
      return await this.cluster.attempt(address, sent, { route: this.#route, signal });
    } catch (error) {
      const token = toError(error).metadata.fencing_token;
      if (token) return this.heartbeat(heartbeat, signal, BigInt(token));
      this.#failedAt = performance.now();
      throw error;
    }
  }

  /** Waits until no open transaction can change the offset. */
  async committed(partition: Partition, signal?: AbortSignal): Promise<FetchOffsetsResponse> {
    const sent = request(GroupService.method.fetchOffsets, {
      group: this.settings.group,
      partitions: byTopic([partition]),
    });
    const nextDelay = backoff();
    for (;;) {
      const found = await this.cluster.call(sent, { route: this.#route, signal });
      if (!found.unstable.length) return found;
      await sleep(nextDelay(), signal);
    }
  }

  /** `currentEpoch` throws if the member has lost a partition, which the coordinator does not check. */
  async commit(
    offsets: (Partition & { offset: bigint; metadata?: string })[],
    currentEpoch: () => number | undefined,
    transaction?: TransactionIdentity,
    signal?: AbortSignal,
  ): Promise<void> {
    const deadline = this.cluster.deadline();
    const nextDelay = backoff();
    let indefinite = false;
    while (offsets.length) {
      try {
        const memberEpoch = currentEpoch();
        const commit = {
          group: this.settings.group,
          memberId: memberEpoch === undefined ? undefined : this.#memberId,
          memberEpoch,
          offsets: offsets.slice(0, MAX_OFFSETS_PER_COMMIT),
          transaction,
        };
        const response = await this.cluster.callFenced(
          (fencingToken) => request(GroupService.method.commitOffsets, { ...commit, fencingToken }),
          { route: this.#route, deadline, signal, final: "UNKNOWN_PARTITION" },
          this.#commitToken,
        );
        this.#commitToken = response.fencingToken;
        offsets = offsets.slice(MAX_OFFSETS_PER_COMMIT);
        indefinite = true;
      } catch (cause) {
        const error = toError(cause);
        indefinite ||= error.indefinite;
        if (error.reason === "UNKNOWN_PARTITION") offsets = await this.#withoutDeleted(offsets);
        else if (error.reason !== "STALE_MEMBER_EPOCH") throw error.with({ indefinite });
        await sleep(nextDelay(), signal);
      }
    }
  }

  async #withoutDeleted<P extends Partition>(partitions: P[]): Promise<P[]> {
    const existing = new Set<string>();
    for (const name of new Set(partitions.map((it) => it.topic))) {
      try {
        existing.add((await this.cluster.describeTopic(name)).topic!.topicId.join());
      } catch (error) {
        if (!(error instanceof NotFoundError)) throw error;
      }
    }
    return partitions.filter((it) => existing.has(it.topicId.join()));
  }
}
