import { randomBytes } from "node:crypto";
import { backoff, sleep, type Cancellable } from "./async.js";
import { addressOf, type Cluster } from "./cluster.js";
import { AlreadyExistsError, DeadlineExceededError, NotFoundError } from "./errors.js";
import { encodeFilters, type Filter } from "./filter.js";
import { LogService, OffsetPosition } from "./generated/ottla/v1/log_service_pb.js";
import {
  Overflow,
  ShareGroupOptionsSchema,
  ShareGroupService,
  type DescribeShareGroupResponse,
  type ShareGroupOptions,
} from "./generated/ottla/v1/share_service_pb.js";
import { TopicService, type DescribeTopicResponse } from "./generated/ottla/v1/topic_service_pb.js";
import { withNestedToJson, withToJson } from "./json.js";
import { toError } from "./status.js";
import { request, type Request } from "./transport.js";
import { rejectUnknown, requireIntegers, requireName } from "./validate.js";

const TOPICS = TopicService.method;
const QUEUES = ShareGroupService.method;
const OVERFLOW = { reject: Overflow.REJECT, deadLetter: Overflow.DEAD_LETTER };

/** Topic options, such as `retention.ms`. Null selects the default. */
export type TopicConfig = Readonly<Record<string, string | number | bigint | boolean | null>>;

export interface TopicOptions extends Cancellable {
  partitions?: number;
  replicationFactor?: number;
  config?: TopicConfig;
  /** Succeeds without a change if the topic exists. */
  ifNotExists?: boolean;
}

type QueueSettings = Omit<ShareGroupOptions, `$${string}` | "overflow">;

/** The fields of `ShareGroupOptions` in share_service.proto. Omitted ones keep their values. */
export type QueueOptions = Cancellable & {
  [K in keyof QueueSettings]: bigint extends QueueSettings[K] ? number : QueueSettings[K];
} & {
  /** Subscribes the queue to these topics. */
  topics?: readonly string[];
  overflow?: keyof typeof OVERFLOW;
};

export interface PushOptions extends Cancellable {
  secret?: string;
  headers?: Readonly<Record<string, string>>;
  maxConcurrency?: number;
}

function encodeConfig(config: TopicConfig): Record<string, string> {
  const set = Object.entries(config).filter(([, value]) => value !== null);
  return Object.fromEntries(set.map(([name, value]) => [name, String(value)]));
}

/** The administration of topics and queues. */
export class Admin {
  protected constructor(protected readonly cluster: Cluster) {}

  async #changeTopic(
    build: (requestId: Buffer) => Request<unknown>,
    signal?: AbortSignal,
  ): Promise<void> {
    const sent = build(randomBytes(16));
    await this.cluster.callFenced(
      (token) => ({ ...sent, headers: { "ottla-fencing-token": String(token) } }),
      { final: "UNKNOWN_TOPIC", signal },
    );
  }

  /** Creates a topic. Omitted values get the cluster's defaults. */
  async createTopic(name: string, options: TopicOptions = {}): Promise<void> {
    const { partitions, replicationFactor, config = {}, ifNotExists, signal, ...rest } = options;
    rejectUnknown(rest);
    requireIntegers(1, { partitions, replicationFactor });
    const topic = {
      name: requireName(name),
      partitions,
      replicationFactor,
      configs: encodeConfig(config),
    };
    try {
      await this.#changeTopic(
        (requestId) => request(TOPICS.createTopic, { ...topic, requestId }),
        signal,
      );
    } catch (error) {
      if (!(ifNotExists && error instanceof AlreadyExistsError)) throw error;
    }
  }

  /** Returns the names of the topics that the user may describe. */
  async listTopics({ signal, ...rest }: Cancellable = {}): Promise<string[]> {
    this.cluster.log.warnUnknown("listTopics", rest);
    const { topics } = await this.cluster.call(request(TOPICS.listTopics, {}), { signal });
    return topics.map((it) => it.name);
  }

  /** Returns a topic's partitions and its effective options. */
  async describeTopic(
    name: string,
    { signal, ...rest }: Cancellable = {},
  ): Promise<DescribeTopicResponse> {
    this.cluster.log.warnUnknown("describeTopic", rest);
    return withNestedToJson(await this.cluster.describeTopic(name, signal));
  }

  /** Returns the offset after the last committed record of each partition. */
  async endOffsets(topic: string, { signal, ...rest }: Cancellable = {}): Promise<bigint[]> {
    this.cluster.log.warnUnknown("endOffsets", rest);
    const { partitions } = (await this.cluster.describeTopic(topic, signal)).topic!;
    const ends = partitions.map(({ partition }) => {
      const sent = request(LogService.method.listOffsets, {
        topic,
        partition,
        position: OffsetPosition.LATEST,
      });
      return this.cluster.call(sent, { route: this.cluster.leader(topic, partition), signal });
    });
    return withToJson((await Promise.all(ends)).map((it) => it.offset));
  }

  /** Sets the given options of a topic. */
  async alterTopic(
    name: string,
    config: TopicConfig,
    { signal, ...rest }: Cancellable = {},
  ): Promise<void> {
    this.cluster.log.warnUnknown("alterTopic", rest);
    const set = encodeConfig(config);
    const unset = Object.keys(config).filter((it) => config[it] === null);
    await this.#changeTopic(
      (requestId) => request(TOPICS.alterTopicConfig, { name, set, unset, requestId }),
      signal,
    );
  }

  /** Adds partitions. New records of existing keys may then go to another partition. */
  async createPartitions(
    name: string,
    total: number,
    { signal, ...rest }: Cancellable = {},
  ): Promise<void> {
    this.cluster.log.warnUnknown("createPartitions", rest);
    await this.#changeTopic(
      (requestId) => request(TOPICS.createPartitions, { name, partitions: total, requestId }),
      signal,
    );
  }

  async deleteTopic(name: string, { signal, ...rest }: Cancellable = {}): Promise<void> {
    this.cluster.log.warnUnknown("deleteTopic", rest);
    await this.#changeTopic(
      (requestId) => request(TOPICS.deleteTopic, { name, requestId }),
      signal,
    );
  }

  /** Creates a queue if necessary, and sets the given options. */
  async configureQueue(name: string, options: QueueOptions = {}): Promise<void> {
    const {
      topics = [],
      overflow,
      keepMs,
      ttlMs,
      idleTimeoutMs,
      beginWithinMs,
      signal,
      ...rest
    } = options;
    rejectUnknown(
      Object.fromEntries(
        Object.entries(rest).filter(([it]) => !(it in ShareGroupOptionsSchema.field)),
      ),
    );
    if (overflow !== undefined && !Object.hasOwn(OVERFLOW, overflow)) {
      throw new TypeError(`overflow must be "reject" or "deadLetter", not "${overflow}"`);
    }
    const long = (value?: number) => (value === undefined ? undefined : BigInt(value));
    const change = {
      group: name,
      topics: [topics].flat(),
      options: {
        ...rest,
        overflow: overflow && OVERFLOW[overflow],
        keepMs: long(keepMs),
        ttlMs: long(ttlMs),
        idleTimeoutMs: long(idleTimeoutMs),
        beginWithinMs: long(beginWithinMs),
      },
    };
    for (const topic of change.topics) await this.cluster.describeTopic(topic, signal);
    await this.cluster.callFenced(
      (fencingToken) => request(QUEUES.alterShareGroup, { ...change, fencingToken }),
      { signal },
    );
  }

  /** Makes the records that match any filter jobs of the queue, which is created if necessary. */
  async bindQueue(
    name: string,
    topic: string,
    filters: readonly Filter[] = [],
    { replace, signal, ...rest }: Cancellable & { replace?: boolean } = {},
  ): Promise<void> {
    this.cluster.log.warnUnknown("bindQueue", rest);
    const change = { group: name, topic, add: encodeFilters(filters), replace };
    await this.cluster.describeTopic(topic, signal);
    await this.cluster.callFenced(
      (fencingToken) => request(QUEUES.bindShareGroup, { ...change, fencingToken }),
      { signal },
    );
  }

  /** Removes these filters, or all if they are omitted. Jobs that were already written stay. */
  async unbindQueue(
    name: string,
    topic: string,
    filters?: readonly Filter[],
    { signal, ...rest }: Cancellable = {},
  ): Promise<void> {
    this.cluster.log.warnUnknown("unbindQueue", rest);
    const change = {
      group: name,
      topic,
      remove: filters && encodeFilters(filters),
      replace: !filters,
    };
    await this.cluster.callFenced(
      (fencingToken) => request(QUEUES.bindShareGroup, { ...change, fencingToken }),
      { signal },
    );
  }

  /** Makes the cluster send a queue's jobs to a URL, as signed webhooks. Null stops that. */
  async setPush(name: string, url: string | null, options: PushOptions = {}): Promise<void> {
    const { secret, headers, maxConcurrency, signal, ...rest } = options;
    rejectUnknown(rest);
    const lines = headers && Object.entries(headers).map((it) => it.join(": "));
    if (lines?.some((it) => it.includes("\n")))
      throw new TypeError("a header must not contain a line break");
    const push =
      url === null
        ? undefined
        : { url, secrets: secret ? [secret] : [], headers: lines?.join("\n"), maxConcurrency };
    await this.cluster.callFenced(
      (fencingToken) => request(QUEUES.alterPush, { group: name, push, fencingToken }),
      { signal },
    );
  }

  /** Returns a queue's options and bindings, and its counts in `group`. */
  async describeQueue(
    name: string,
    { signal, ...rest }: Cancellable = {},
  ): Promise<DescribeShareGroupResponse> {
    this.cluster.log.warnUnknown("describeQueue", rest);
    const sent = request(QUEUES.describeShareGroup, { group: name });
    return withNestedToJson(await this.cluster.call(sent, { signal }));
  }

  /** Returns the names of all queues. Fails rather than omit those of a missing node. */
  async listQueues({ signal, ...rest }: Cancellable = {}): Promise<string[]> {
    this.cluster.log.warnUnknown("listQueues", rest);
    const sent = request(QUEUES.listShareGroups, {});
    const deadline = this.cluster.deadline();
    const nextDelay = backoff();
    while (performance.now() < deadline) {
      const nodes = (await this.cluster.discover("", signal)).nodes.filter((it) => !it.fenced);
      try {
        const lists = await Promise.all(
          nodes.map((it) =>
            this.cluster.attempt(addressOf(it.endpoint!), sent, { deadline, signal }),
          ),
        );
        const covered = new Set(lists.flatMap((it) => it.coverage?.partitions ?? []));
        if (covered.size === Math.max(...lists.map((it) => it.coverage?.total ?? 0))) {
          return [
            ...new Set(lists.flatMap((it) => it.groups.map((queue) => queue.group))),
          ].toSorted();
        }
      } catch (error) {
        if (!toError(error).retriable) throw error;
      }
      await sleep(nextDelay(), signal);
    }
    throw new DeadlineExceededError("a coordinator of queues did not respond", { retriable: true });
  }

  /** Cancels the queue's jobs from a topic, except leased ones. Returns their number. */
  async purgeQueue(
    name: string,
    topic: string,
    { signal, ...rest }: Cancellable = {},
  ): Promise<number> {
    this.cluster.log.warnUnknown("purgeQueue", rest);
    const change = { group: name, topic, requestId: randomBytes(8).readBigUInt64LE() };
    const { cancelled } = await this.cluster.callFenced(
      (fencingToken) => request(QUEUES.cancelJobs, { ...change, fencingToken }),
      { signal },
    );
    return Number(cancelled);
  }

  /** Deletes a queue that has no workers. Its topics stay. */
  async deleteQueue(name: string, { signal, ...rest }: Cancellable = {}): Promise<void> {
    this.cluster.log.warnUnknown("deleteQueue", rest);
    try {
      await this.cluster.callFenced(
        (fencingToken) => request(QUEUES.deleteShareGroup, { group: name, fencingToken }),
        { signal },
      );
    } catch (error) {
      // An earlier attempt may have deleted the queue.
      if (!(error instanceof NotFoundError && error.indefinite)) throw error;
    }
  }
}
