// Connections to single nodes.

import { isIP } from "node:net";
import { checkServerIdentity, createSecureContext, type SecureContext } from "node:tls";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethod, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import { abortable, checkSignal, Deferred } from "./async.js";
import { authorization, validateCredentials, type Credentials } from "./credentials.js";
import { AuthenticationError, UnavailableError, type OttlaError } from "./errors.js";
import { fromStatus } from "./status.js";

const MAX_MESSAGE_BYTES = 100 * 1024 * 1024;
const WINDOW_BYTES = 8 * 1024 * 1024;

export type Method<I extends DescMessage, O extends DescMessage> = DescMethod & {
  input: I;
  output: O;
};

/** An encoded request, and the decoder of its response. */
export interface Request<R> {
  method: DescMethod;
  body: Buffer;
  decode: (response: Buffer) => R;
}

export interface Stream<I extends DescMessage> {
  write(message: MessageInitShape<I>): void;
  /** Resolves with the reason when the stream has ended. */
  ended: Promise<OttlaError>;
}

function encode<I extends DescMessage>(schema: I, message: MessageInitShape<I>): Buffer {
  return Buffer.from(toBinary(schema, create(schema, message)));
}

export function request<I extends DescMessage, O extends DescMessage>(
  method: Method<I, O>,
  message: MessageInitShape<I>,
): Request<MessageShape<O>> {
  return {
    method,
    body: encode<I>(method.input, message),
    decode: (it) => fromBinary<O>(method.output, it),
  };
}

function pathOf(method: DescMethod): string {
  return `/${method.parent.typeName}/${method.name}`;
}

export class Transport {
  readonly #credentials: Credentials;
  readonly #tls: SecureContext | undefined;
  readonly #channels = new Map<string, grpc.Client>();
  readonly #connecting = new Set<grpc.Client>();

  constructor(
    credentials: Credentials,
    readonly clientId: string,
    private readonly silenceTimeoutMs: number,
    private readonly tokenTimeoutMs: number,
  ) {
    if (!/^[ -~]{0,255}$/.test(clientId)) {
      throw new TypeError("clientId must have at most 255 printable ASCII characters");
    }
    validateCredentials(credentials);
    const { ca, certificate: cert, key, tls } = (this.#credentials = credentials);
    this.#tls = tls === false ? undefined : createSecureContext({ ca, cert, key });
  }

  #connect(address: string): grpc.Client {
    const host = address.replace(/^\[|\]?:\d+$/g, "");
    const credentials = this.#tls
      ? grpc.credentials.createFromSecureContext(this.#tls, {
          checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
        })
      : grpc.credentials.createInsecure();
    return new grpc.Client(`dns:${address}`, credentials, {
      // grpc-js always sends a server name, which must not be an IP address (RFC 6066).
      ...(this.#tls && isIP(host) ? { "grpc.ssl_target_name_override": "ottla.invalid" } : {}),
      "grpc.max_receive_message_length": MAX_MESSAGE_BYTES,
      "grpc-node.flow_control_window": WINDOW_BYTES,
      "grpc.keepalive_time_ms": this.silenceTimeoutMs / 3,
      "grpc.keepalive_timeout_ms": (2 * this.silenceTimeoutMs) / 3,
      "grpc.initial_reconnect_backoff_ms": 100,
      "grpc.max_reconnect_backoff_ms": 1000,
      // A restarted pod has a new address.
      "grpc.dns_min_time_between_resolutions_ms": 1000,
      "grpc.service_config_disable_resolution": 1,
      "grpc.use_local_subchannel_pool": 1,
      "grpc.enable_retries": 0,
      "grpc.enable_channelz": 0,
    });
  }

  #channel(address: string, method: DescMethod): grpc.Client {
    // Heartbeats and lease renewals must not wait behind records.
    const key = `${address} ${method.parent.name === "LogService"}`;
    const channel = this.#channels.get(key) ?? this.#connect(address);
    this.#channels.set(key, channel);
    if (!this.#connecting.has(channel))
      this.#watchConnect(key, channel, Date.now() + this.silenceTimeoutMs);
    return channel;
  }

  /** grpc-js has no connect timeout, and its `waitForReady` reconnects a channel that was closed. */
  #watchConnect(key: string, channel: grpc.Client, deadline: number): void {
    const state = channel.getChannel().getConnectivityState(false);
    if (state === grpc.connectivityState.READY || state === grpc.connectivityState.SHUTDOWN) return;
    this.#connecting.add(channel);
    channel.getChannel().watchConnectivityState(state, deadline, (timeout) => {
      this.#connecting.delete(channel);
      if (!timeout) return this.#watchConnect(key, channel, deadline);
      // This fails the calls that wait for the connection.
      this.#channels.delete(key);
      channel.close();
    });
  }

  async #headers(signal: AbortSignal): Promise<grpc.Metadata> {
    const headers = new grpc.Metadata();
    headers.set("ottla-client-id", this.clientId);
    const result = new Deferred<string | undefined>();
    authorization(this.#credentials).then(result.resolve, result.reject);
    // Heartbeats and streams have no other deadline before they are sent.
    const expire = () =>
      result.reject(
        new AuthenticationError("the token function did not return in time", { retriable: true }),
      );
    const timer = this.#credentials.token && setTimeout(expire, this.tokenTimeoutMs);
    const login = await abortable(result.promise, signal).finally(() => clearTimeout(timer));
    if (login) headers.set("authorization", login);
    return headers;
  }

  async call<R>(
    address: string,
    { method, body, decode }: Request<R>,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<R> {
    const headers = await this.#headers(signal);
    checkSignal(signal);
    const result = new Deferred<grpc.ServiceError | Buffer>();
    const call = this.#channel(address, method).makeUnaryRequest<Buffer, Buffer>(
      pathOf(method),
      (it) => it,
      (it) => it,
      body,
      headers,
      { deadline: Date.now() + timeoutMs },
      (failure, response) => result.resolve(failure ?? response!),
    );
    const cancel = () => call.cancel();
    signal.addEventListener("abort", cancel);
    const response = await result.promise;
    signal.removeEventListener("abort", cancel);
    if (!Buffer.isBuffer(response)) throw fromStatus(response);
    return decode(response);
  }

  async stream<I extends DescMessage, O extends DescMessage>(
    address: string,
    method: Method<I, O>,
    signal: AbortSignal,
    onResponse: (response: MessageShape<O>, stream: Stream<I>) => void,
  ): Promise<Stream<I>> {
    const headers = await this.#headers(signal);
    checkSignal(signal);
    const call = this.#channel(address, method).makeBidiStreamRequest(
      pathOf(method),
      (it: Buffer) => it,
      (it) => fromBinary<O>(method.output, it),
      headers,
    );
    const cancel = () => call.cancel();
    signal.addEventListener("abort", cancel);
    const failure = new Deferred<grpc.StatusObject | undefined>();
    const stream: Stream<I> = {
      write: (message) => call.write(encode<I>(method.input, message)),
      ended: failure.promise.then((status) => {
        signal.removeEventListener("abort", cancel);
        call.removeAllListeners("data");
        return status
          ? fromStatus(status)
          : new UnavailableError("the stream ended", { retriable: true });
      }),
    };
    call.on("data", (response) => onResponse(response, stream));
    call.on("error", failure.resolve).on("end", failure.resolve);
    return stream;
  }

  close(): void {
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }
}
