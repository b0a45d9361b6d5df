// Calls to single nodes.

import { createSecureContext, type SecureContext } from "node:tls";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethod, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { abortable, checkSignal, onAbort, withTimeout } from "./async.js";
import {
  authorization,
  credentialsFromEnv,
  validateCredentials,
  type Credentials,
} from "./credentials.js";
import { AuthenticationError, type OttlaError } from "./errors.js";
import { VERSION } from "./generated/version.js";
import type { Call } from "./grpc/call.js";
import { Connection } from "./grpc/connection.js";
import { noResponse } from "./status.js";
import { parseAddresses } from "./validate.js";

export type Method<I extends DescMessage, O extends DescMessage> = DescMethod & {
  input: I;
  output: O;
};

/** An encoded request, and the decoder of its response. */
export interface Request<R> {
  method: DescMethod;
  body: Buffer;
  decode: (response: Buffer) => R;
  headers?: Record<string, string>;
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

interface Settings {
  bootstrap: string | readonly string[] | undefined;
  credentials: Credentials | undefined;
  clientId: string;
  timeoutMs: number;
  silenceTimeoutMs: number;
  useProxy: boolean;
}

interface Security {
  credentials: Credentials;
  secureContext: SecureContext | undefined;
}

function securityOf(credentials: Credentials): Security {
  validateCredentials(credentials);
  const { ca, certificate: cert, key, tls } = credentials;
  return {
    credentials,
    secureContext: tls === false ? undefined : createSecureContext({ ca, cert, key }),
  };
}

export class Transport {
  readonly #current = new Map<string, Connection>();
  /** Includes retired connections that still have calls. */
  readonly #open = new Set<Connection>();
  readonly #security: Security;
  readonly bootstrap: string[];
  /** The other nodes of `ottla dev`, if no address was given. A smaller cluster lacks them. */
  readonly fallback: string[];

  constructor(readonly settings: Settings) {
    const { bootstrap, credentials, clientId } = settings;
    if (!/^[ -~]{0,255}$/.test(clientId)) {
      throw new TypeError("clientId must have at most 255 printable ASCII characters");
    }
    const given = bootstrap ?? (process.env.OTTLA_BOOTSTRAP || undefined);
    this.bootstrap = parseAddresses(given ?? "127.0.0.1:7401");
    this.fallback = given ? [] : ["127.0.0.1:7402", "127.0.0.1:7403"];
    this.#security = securityOf(credentials ?? credentialsFromEnv());
  }

  #connection(address: string, method: DescMethod): Connection {
    // Heartbeats and lease renewals must not wait behind records.
    const key = `${address} ${method.parent.name === "LogService"}`;
    const known = this.#current.get(key);
    if (known && !known.isRetired) return known;
    for (const [name, it] of this.#current) if (it.isRetired) this.#current.delete(name);
    const settings = { ...this.settings, ...this.#security };
    const connection: Connection = new Connection(address, settings, () =>
      this.#open.delete(connection),
    );
    this.#current.set(key, connection);
    this.#open.add(connection);
    return connection;
  }

  #authorization(signal: AbortSignal): Promise<string | undefined> {
    const { credentials } = this.#security;
    if (!credentials.token) return authorization(credentials);
    // Heartbeats and streams have no other deadline before they are sent.
    return withTimeout(
      abortable(authorization(credentials), signal),
      this.settings.timeoutMs,
      () =>
        new AuthenticationError("the token function did not return in time", { retriable: true }),
    );
  }

  async #start(
    address: string,
    { method, headers: extraHeaders }: Pick<Request<unknown>, "method" | "headers">,
    timeoutMs: number | undefined,
    signal: AbortSignal,
    onMessage: (message: Buffer) => void,
  ): Promise<Call> {
    const login = await this.#authorization(signal);
    checkSignal(signal);
    const connection = this.#connection(address, method);
    if (connection.opening) {
      const expired = () => noResponse(`the connection to ${address} timed out`, false);
      await withTimeout(abortable(connection.opening, signal), timeoutMs, expired);
      checkSignal(signal);
    }
    const headers = {
      ":method": "POST",
      ":path": `/${method.parent.typeName}/${method.name}`,
      "content-type": "application/grpc",
      te: "trailers",
      "user-agent": `ottla-typescript/${VERSION}`,
      "ottla-client-id": this.settings.clientId.trim(),
      ...(timeoutMs && { "grpc-timeout": `${timeoutMs}m` }),
      ...(login && { authorization: login }),
      ...extraHeaders,
    };
    const call = connection.start(headers, onMessage);
    const expire = () => call.cancel(noResponse(`${address} did not respond in time`));
    const timer = timeoutMs && setTimeout(expire, timeoutMs);
    const detach = onAbort(signal, () => call.cancel(noResponse("the call was cancelled")));
    void call.ended.then(() => {
      clearTimeout(timer);
      detach();
    });
    return call;
  }

  async call<R>(
    address: string,
    sent: Request<R>,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<R> {
    const responses: Buffer[] = [];
    const wholeMs = Math.max(1, Math.ceil(timeoutMs));
    const call = await this.#start(address, sent, wholeMs, signal, (it) => (responses[0] = it));
    call.write(sent.body, true);
    const error = await call.ended;
    // Node frees a stream late, so its listeners must not retain the response.
    const response = responses.pop();
    if (error || !response) throw error ?? noResponse("the response has no message");
    return sent.decode(response);
  }

  async stream<I extends DescMessage, O extends DescMessage>(
    address: string,
    method: Method<I, O>,
    signal: AbortSignal,
    onResponse: (response: MessageShape<O>, stream: Stream<I>) => void,
  ): Promise<Stream<I>> {
    const call = await this.#start(address, { method }, undefined, signal, (it) =>
      onResponse(fromBinary<O>(method.output, it), stream),
    );
    const stream: Stream<I> = {
      write: (message) => call.write(encode<I>(method.input, message)),
      ended: call.ended.then((error) => error ?? noResponse("the stream ended", false)),
    };
    return stream;
  }

  close(): void {
    for (const connection of this.#open) connection.close("the client is closed");
  }
}
