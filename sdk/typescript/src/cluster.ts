// Routes requests to leaders and coordinators, and retries them. See docs/internals/writing-a-client.md.

import { abortable, abortError, backoff, Scope, sleep, type Cancellable } from "./async.js";
import { Cache } from "./cache.js";
import {
  ClosedError,
  DeadlineExceededError,
  NotFoundError,
  OttlaError,
  UnavailableError,
} from "./errors.js";
import {
  GroupService,
  type FindCoordinatorResponse,
} from "./generated/ottla/v1/group_service_pb.js";
import {
  MetadataService,
  type ClusterMetadata,
  type TopicMetadata,
} from "./generated/ottla/v1/metadata_service_pb.js";
import { TopicService, type DescribeTopicResponse } from "./generated/ottla/v1/topic_service_pb.js";
import type { Endpoint } from "./generated/ottla/v1/types_pb.js";
import type { Log } from "./logger.js";
import { LongPolls } from "./long-polls.js";
import { Outputs } from "./outputs.js";
import { isTokenExpired, toError } from "./status.js";
import { request, type Request, type Transport } from "./transport.js";

const FIRST_ATTEMPT_TIMEOUT_MS = 2_000;
const MAX_ATTEMPT_TIMEOUT_MS = 30_000;
const ROUTE_CHECK_INTERVAL_MS = 1_000;
const AVOID_FAILED_NODE_MS = 10_000;

/** Returns the address for a request, from a lookup that is newer than the given time. */
export type Route = (since: number) => Promise<string>;

interface CallOptions extends Cancellable {
  /** Default: any node. */
  route?: Route;
  deadline?: number;
  /** A retriable reason that is not retried. */
  final?: string;
}

interface AttemptOptions extends Omit<CallOptions, "final"> {
  /** How long the node may hold a long poll, in addition to the timeout. */
  waitMs?: number;
}

export function addressOf({ host, port }: Endpoint): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

export function unknownPartition(topic: string, partition: number): NotFoundError {
  return new NotFoundError(`topic \`${topic}\` has no partition ${partition}`, {
    reason: "UNKNOWN_PARTITION",
  });
}

export function topicRecreated({ name, topicId }: TopicMetadata): NotFoundError {
  return new NotFoundError(`topic \`${name}\` was deleted and created again`, {
    metadata: { topic_id_now: Buffer.from(topicId).toString("hex") },
  });
}

export class Cluster {
  /** The latest retriable error, until a request succeeds. It explains a wait for a shared lookup. */
  lastFailure?: OttlaError;
  readonly outputs = new Outputs();
  readonly topics = new Cache<TopicMetadata>((name, known) => this.#loadTopic(name, known));
  readonly #coordinators = new Cache<FindCoordinatorResponse>((name, known) =>
    this.#loadCoordinator(name, known),
  );
  readonly #lifetime = new Scope();
  readonly #longPolls = new LongPolls(this);
  readonly #failedAt = new Map<string, number>();
  #nodes = new Map<bigint, string>();
  #turn = Math.floor(Math.random() * 2 ** 16);

  constructor(
    readonly transport: Transport,
    readonly timeoutMs: number,
    readonly log: Log,
  ) {}

  /** Rotates among the nodes, because an isolated one has stale metadata. */
  nextNode(): string {
    for (const [node, at] of this.#failedAt) {
      if (at < performance.now() - AVOID_FAILED_NODE_MS) this.#failedAt.delete(node);
    }
    const known = [...new Set([...this.transport.bootstrap, ...this.#nodes.values()])];
    if (this.#failedAt.size && !this.#nodes.size) known.push(...this.transport.fallback);
    const healthy = known.filter((it) => !this.#failedAt.has(it));
    const usable = healthy.length ? healthy : known;
    return usable[++this.#turn % usable.length]!;
  }

  avoid(address: string): void {
    this.#failedAt.set(address, performance.now());
  }

  deadline(): number {
    return performance.now() + this.timeoutMs;
  }

  /** Sleeps, but not beyond an abort or the end of the client. */
  async pause(ms: number, signal?: AbortSignal): Promise<void> {
    using scope = new Scope(this.#lifetime.signal, signal);
    await sleep(ms, scope.signal);
  }

  /** Sends an idempotent request until it succeeds. */
  async call<R>(sent: Request<R>, options: CallOptions = {}): Promise<R> {
    const { route, deadline = this.deadline(), final, signal } = options;
    using scope = new Scope(this.#lifetime.signal, signal);
    void sleep(deadline - performance.now(), scope.signal).then(() => scope.abort("timeout"));
    const nextDelay = backoff();
    let since = 0;
    let indefinite = false;
    let last: OttlaError | undefined;
    for (let attempt = 1; !scope.signal.aborted && performance.now() < deadline; attempt++) {
      let address: string | undefined;
      try {
        address = route ? await abortable(route(since), scope.signal) : this.nextNode();
        const until = route
          ? deadline
          : Math.min(deadline, performance.now() + attempt * FIRST_ATTEMPT_TIMEOUT_MS);
        return await this.attempt(address, sent, { route, deadline: until, signal: scope.signal });
      } catch (cause) {
        const error = toError(cause);
        // A failed lookup has sent nothing.
        indefinite ||= address !== undefined && error.indefinite;
        if (scope.signal.aborted) break;
        this.log.debug(`${sent.method.name} to ${address ?? "an unknown node"} failed: ${error}`);
        if (!error.retriable || error.reason === final || error.metadata.fencing_token)
          throw error.with({ indefinite });
        // A node's reason says more than the expiry of the last attempt.
        if (!last || last instanceof UnavailableError || !(error instanceof UnavailableError))
          last = error;
        since = performance.now();
        await sleep(Math.max(nextDelay(), error.retryAfterMs), scope.signal);
      }
    }
    if (signal?.aborted) throw abortError(signal, indefinite);
    if (this.#lifetime.signal.aborted)
      throw new ClosedError("the client is closed", { indefinite });
    throw this.timeoutError(sent.method.name, indefinite, last);
  }

  /**
   * The fencing token keeps an abandoned attempt from taking effect after its retry. Without
   * `token`, the first attempt fetches one. A node of an earlier release may execute it.
   */
  async callFenced<R>(
    build: (fencingToken: bigint) => Request<R>,
    options: CallOptions = {},
    token?: bigint,
  ): Promise<R> {
    const { deadline = this.deadline() } = options;
    let indefinite = false;
    for (;;) {
      const sent = build(token ?? 0n);
      try {
        return await this.call(sent, { ...options, deadline });
      } catch (cause) {
        const error = toError(cause);
        indefinite ||= error.indefinite;
        if (!error.metadata.fencing_token) throw error.with({ indefinite });
        token = BigInt(error.metadata.fencing_token);
      }
    }
  }

  timeoutError(operation: string, indefinite: boolean, cause = this.lastFailure): OttlaError {
    if (cause && isTokenExpired(cause)) return cause.with({ indefinite });
    const message = `${operation} did not succeed in time: ${cause?.message ?? "no response"}`;
    return new DeadlineExceededError(message, { retriable: true, indefinite, cause });
  }

  /** Sends a request once. It waits for a slow node, but not for one that has lost its role. */
  async attempt<R>(address: string, sent: Request<R>, options: AttemptOptions): Promise<R> {
    const { route, deadline = this.deadline(), waitMs = 0, signal } = options;
    using scope = new Scope(this.#lifetime.signal, signal);
    if (route && waitMs) this.#longPolls.add(address, route, scope);
    else if (route) void this.#watchRoute(route, address, scope);
    const timeoutMs = waitMs + Math.min(MAX_ATTEMPT_TIMEOUT_MS, deadline - performance.now());
    try {
      const response = await this.transport.call(address, sent, timeoutMs, scope.signal);
      this.lastFailure = undefined;
      return response;
    } catch (error) {
      if (!scope.signal.aborted) this.#noteFailure(address, toError(error));
      throw error;
    }
  }

  #noteFailure(address: string, error: OttlaError): void {
    if (error.retriable) this.lastFailure = error;
    if (error instanceof UnavailableError) this.avoid(address);
    if (isTokenExpired(error))
      this.log.warnAbout("token", "the token has expired: retrying until it is renewed");
  }

  async #watchRoute(route: Route, address: string, attempt: Scope): Promise<void> {
    while (await sleep(ROUTE_CHECK_INTERVAL_MS, attempt.signal)) {
      // The node may be frozen, so the lookup should go to another one.
      this.avoid(address);
      try {
        if ((await route(performance.now() - ROUTE_CHECK_INTERVAL_MS)) !== address) attempt.abort();
      } catch (error) {
        this.log.debug(`cannot check the route to ${address}: ${error}`);
      }
    }
  }

  leader(name: string, partition: number, topicId?: Uint8Array): Route {
    return async (since) => {
      const topic = await this.topics.get(name, since);
      const isReplaced = () => topicId && Buffer.compare(topicId, topic.topicId) !== 0;
      if (isReplaced() || !topic.partitions[partition]) {
        Object.assign(topic, (await this.describeTopic(name)).topic);
      }
      if (isReplaced()) throw topicRecreated(topic);
      const found = topic.partitions[partition];
      if (!found) throw unknownPartition(name, partition);
      const address = found.leaderId !== undefined && this.#nodes.get(found.leaderId);
      if (address) return address;
      throw new OttlaError(`${name}-${partition} has no leader`, {
        reason: "LEADER_NOT_AVAILABLE",
        retriable: true,
      });
    };
  }

  coordinator(group: string): Route {
    return async (since) => addressOf((await this.#coordinators.get(group, since)).endpoint!);
  }

  /** Unlike a node's metadata, this is authoritative. */
  async describeTopic(name: string, signal?: AbortSignal): Promise<DescribeTopicResponse> {
    try {
      return await this.call(request(TopicService.method.describeTopic, { name }), {
        final: "UNKNOWN_TOPIC",
        signal,
      });
    } catch (error) {
      throw error instanceof NotFoundError
        ? error.with({ retriable: false, indefinite: false })
        : error;
    }
  }

  /** A subscription may precede its topics, so a misspelled name is not an error. */
  async warnOfMissingTopics(
    subscriber: string,
    names: string[],
    signal: AbortSignal,
  ): Promise<void> {
    for (const name of names) {
      await this.describeTopic(name, signal).catch((error) => {
        if (error instanceof NotFoundError)
          this.log.warn(`${subscriber} waits for topic \`${name}\`, which does not exist`);
      });
    }
  }

  /** Returns the addresses of the nodes that are not fenced. */
  async liveNodes(): Promise<string[]> {
    const { nodes } = await this.discover();
    return nodes.flatMap((it) => (it.endpoint && !it.fenced ? addressOf(it.endpoint) : []));
  }

  /** Updates the addresses of the nodes. */
  async discover(topic = "", signal?: AbortSignal): Promise<ClusterMetadata> {
    const sent = request(MetadataService.method.getMetadata, { topics: [topic] });
    const metadata = (await this.call(sent, { signal })).metadata!;
    const nodes = new Map<bigint, string>();
    for (const { nodeId, endpoint, fenced } of metadata.nodes) {
      if (!endpoint?.port) continue;
      nodes.set(nodeId, addressOf(endpoint));
      if (fenced) this.avoid(addressOf(endpoint));
    }
    this.#nodes = metadata.isStale || !nodes.size ? new Map([...nodes, ...this.#nodes]) : nodes;
    return metadata;
  }

  async #loadTopic(name: string, known?: TopicMetadata): Promise<TopicMetadata> {
    const [found] = (await this.discover(name)).topics;
    if (!found || (known && Buffer.compare(found.topicId, known.topicId) !== 0)) {
      return (await this.describeTopic(name)).topic!;
    }
    known?.partitions.forEach((old, index) => {
      if (old.leaderEpoch > (found.partitions[index]?.leaderEpoch ?? -1))
        found.partitions[index] = old;
    });
    return found;
  }

  async #loadCoordinator(
    group: string,
    known?: FindCoordinatorResponse,
  ): Promise<FindCoordinatorResponse> {
    if (!this.#nodes.size) await this.discover();
    const found = await this.call(request(GroupService.method.findCoordinator, { group }));
    return known && known.coordinatorEpoch > found.coordinatorEpoch ? known : found;
  }

  close(): void {
    this.#lifetime.abort();
    this.transport.close();
  }
}
