// Calls to the cluster, by gRPC-Web to this node. It passes on what is for another one.

import { messages, services } from "./schema.js";
import { decode, encode } from "./wire.js";

// google.rpc.Status, which says why a call failed.
Object.assign(messages, {
  RpcStatus: "code:1i message:2s details:3*RpcAny",
  RpcAny: "type_url:1s value:2y",
  RpcErrorInfo: "reason:1s domain:2s metadata:3%s",
});

/** How long an answer may take, and that of each node where others answer too. */
const PATIENCE_MS = 20_000;
const PATIENCE_WITH_ONE_MS = 3_000;

/** How often a call is made that another node was to be asked for, or none could answer. */
const TRIES = 8;
const PAUSE_MS = 250;

/** Calls that change nothing can be repeated whatever became of the first one. */
const READING = /^(Check|Describe|Fetch|Find|Get|List|Read|Search)/;

/** Who leads what: a partition, or a group. */
const leaders = new Map();

/** Caches the leaders of a topic, which saves a redirect for each partition. */
export function cacheLeaders({ name, partitions }) {
  for (const { partition, leader_id: leader } of partitions) leaders.set(`${name}/${partition}`, leader);
}

const login = "ottla-login";

/** What proves who somebody is. It is kept until the tab is closed. */
export const session = {
  get user() {
    return JSON.parse(sessionStorage.getItem(login) ?? "null");
  },
  logIn(name, password) {
    const bytes = new TextEncoder().encode(`${name}:${password}`);
    const header = `Basic ${btoa(String.fromCharCode(...bytes))}`;
    sessionStorage.setItem(login, JSON.stringify({ name, header }));
  },
  /** A certificate says who it is, and the browser shows it by itself. */
  useCertificate() {
    sessionStorage.setItem(login, JSON.stringify({ name: "(certificate)" }));
  },
  logOut() {
    sessionStorage.removeItem(login);
  },
};

/** A call that failed: `reason` as the protocol names it, and a message for people. */
export class CallError extends Error {
  constructor(message, { reason = "UNAVAILABLE", metadata = {} } = {}) {
    super(message);
    this.reason = reason;
    this.metadata = metadata;
  }

  static of(headers) {
    const message = decodeURIComponent(headers.get("grpc-message") ?? "");
    const details = headers.get("grpc-status-details-bin");
    if (!details) return new CallError(message || "The request failed.");
    const bytes = Uint8Array.from(atob(details), (letter) => letter.charCodeAt(0));
    const all = decode("RpcStatus", bytes).details;
    const info = all.find((one) => one.type_url.endsWith("ErrorInfo"));
    return new CallError(message, info && decode("RpcErrorInfo", info.value));
  }
}

/** The messages of an answer, each with its first byte: 128 is of the trailers. */
async function* frames(response) {
  const reader = response.body.getReader();
  let rest = new Uint8Array();
  let end = 0;
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const length = rest.length + value.length;
    // Allocate a long message once, not for each chunk.
    if (rest.byteOffset + length > rest.buffer.byteLength) {
      const all = new Uint8Array(Math.max(length, end));
      all.set(rest);
      rest = all;
    }
    rest = new Uint8Array(rest.buffer, rest.byteOffset, length);
    rest.set(value, length - value.length);
    while (rest.length >= 5) {
      end = 5 + new DataView(rest.buffer, rest.byteOffset).getUint32(1);
      if (rest.length < end) break;
      yield [rest[0], rest.subarray(5, end)];
      [rest, end] = [rest.subarray(end), 0];
    }
  }
}

function check(headers) {
  const status = headers.get("grpc-status");
  if (status !== null && status !== "0") throw CallError.of(headers);
}

async function* once(method, request, { node, signal }) {
  const [service] = Object.entries(services).find(([, all]) => all.split(" ").includes(method));
  const body = encode(`${method}Request`, request);
  const framed = new Uint8Array(5 + body.length);
  new DataView(framed.buffer).setUint32(1, body.length);
  framed.set(body, 5);
  const headers = { "content-type": "application/grpc-web+proto", "x-grpc-web": "1" };
  headers["ottla-client-id"] = "console";
  if (node) headers["ottla-node"] = String(node);
  if (session.user?.header) headers.authorization = session.user.header;
  const path = `../ottla.v1.${service}/${method}`;
  const response = await fetch(path, { method: "POST", headers, body: framed, signal });
  check(response.headers);
  if (!response.ok) throw new CallError(`The node returned HTTP status ${response.status}.`);
  let ended = false;
  for await (const [kind, bytes] of frames(response)) {
    if (kind & 128) {
      const lines = new TextDecoder().decode(bytes).trim().split("\r\n");
      check(new Headers(lines.map((line) => line.split(/:(.*)/s, 2))));
      ended = true;
    } else {
      yield decode(`${method}Response`, bytes);
    }
  }
  if (!ended) throw new CallError("The response was truncated.");
}

/** The answers of a call as they come. */
export async function* stream(method, request, { node, signal } = {}) {
  try {
    yield* once(method, request, { node, signal });
  } catch (error) {
    throw told(error, method);
  }
}

function told(error, method) {
  if (error instanceof CallError || error.name === "AbortError") return error;
  const late = error.name === "TimeoutError";
  const outcome = READING.test(method) ? "" : " The change may have been applied; check before retrying.";
  return new CallError((late ? "The request timed out." : "The node is unreachable.") + outcome);
}

/**
 * The answer of a call. `node` is the only one to be asked; `leads` names a partition or a group
 * whose leader is to be found; `final` is a retriable reason that is not retried.
 * @returns {Promise<any>}
 */
export async function call(method, request = {}, options = {}) {
  const { node, leads, final, signal, patience = PATIENCE_MS } = options;
  const late = AbortSignal.timeout(patience);
  const until = signal ? AbortSignal.any([signal, late]) : late;
  for (let tries = 1; ; tries++) {
    const to = node ?? leaders.get(leads);
    try {
      for await (const answer of once(method, request, { node: to, signal: until })) return answer;
      throw new CallError("The response was empty.");
    } catch (failed) {
      const error = told(failed, method);
      leaders.delete(leads);
      // Otherwise each partition of a frozen node would wait for its own timeout.
      if (error.reason === "UNAVAILABLE") leaders.forEach((id, name) => id === to && leaders.delete(name));
      const { leader_id: leader, retriable, indefinite } = error.metadata ?? {};
      const again = retriable === "true" ? indefinite !== "true" : error.reason === "UNAVAILABLE";
      const may = leader || (again && (READING.test(method) || retriable === "true"));
      if (node || tries === TRIES || !may || error.reason === final || until.aborted) throw error;
      if (leader && leads && Number(leader) !== to) leaders.set(leads, Number(leader));
      else await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
  }
}

/** A request that is carried out once, however often it is sent. */
export const requestId = () => crypto.getRandomValues(new Uint8Array(16));

/** What a node knows by itself, marked as such, where no controller can be asked. */
export async function known(method, request = {}) {
  try {
    return await call(method, request);
  } catch (error) {
    if (error.reason !== "CONTROLLER_NOT_AVAILABLE") throw error;
    return { ...(await call(method, { ...request, local: true })), isOld: true };
  }
}

/** Asks every node; returns the answers, and the ids of those that gave none. */
export async function everywhere(method, request = {}) {
  // The empty name selects no topic, and needs no permission.
  const { metadata } = await call("GetMetadata", { topics: [""] });
  const silent = [];
  const ask = async ({ node_id: node, fenced }) => {
    try {
      const patience = PATIENCE_WITH_ONE_MS;
      if (!fenced) return await call(method, request, { node, patience });
    } catch (error) {
      if (!["UNAVAILABLE", "CONTROLLER_NOT_AVAILABLE", "COORDINATOR_NOT_AVAILABLE"].includes(error.reason)) throw error;
    }
    silent.push(node);
    return null;
  };
  const answers = (await Promise.all(metadata.nodes.map(ask))).filter(Boolean);
  const covered = new Set(answers.flatMap(({ coverage }) => coverage?.partitions ?? []));
  if (!silent.length && answers.every(({ coverage }) => coverage?.total > covered.size)) {
    throw new Error("A coordinator has just moved, so the list would be incomplete.");
  }
  // The other nodes may have taken over all coordinators of a node that is down.
  const isComplete = covered.size > 0 && answers.every(({ coverage }) => coverage?.total === covered.size);
  return { answers, silent: isComplete ? [] : silent };
}

/**
 * Returns the offsets and sizes of all partitions with a reachable leader, of `topics` or of all topics.
 * With `since`, a timestamp, `recent` counts the offsets from then on.
 */
export async function logs(topics = [], since) {
  const { answers } = await everywhere("DescribeLogs", { topics, since_ms: since });
  const all = answers.flatMap((node) => node.partitions);
  // A former leader may still report a partition, with an older high watermark.
  all.sort((one, other) => one.high_watermark - other.high_watermark);
  const entry = (log) => {
    const { topic, partition, log_start_offset: first, high_watermark: last, log_bytes: bytes, tiering, write_obstacle: obstacle } = log;
    const { last_stable_offset: stable, tail_timestamp_ms: newest, records_since: recent } = log;
    return [`${topic}/${partition}`, { topic, partition, first, stable, last, newest, recent, bytes, tiering, obstacle }];
  };
  return [...new Map(all.map(entry)).values()];
}

/** Does a task for each item, a few at a time, and returns the results in order. */
export async function each(items, task, atOnce = 6) {
  const results = [];
  let next = 0;
  const work = async () => {
    while (next < items.length) {
      const place = next++;
      results[place] = await task(items[place]);
    }
  };
  await Promise.all(Array.from({ length: atOnce }, work));
  return results;
}
