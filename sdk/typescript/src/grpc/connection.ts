// The client does not use grpc-js, whose keepalive can close a healthy connection after a blocked
// event loop, and which cannot be bundled as an ES module.

import { once } from "node:events";
import * as http2 from "node:http2";
import * as net from "node:net";
import * as tls from "node:tls";
import { Scope } from "../async.js";
import { noResponse } from "../status.js";
import { Call } from "./call.js";
import { proxyFor, tunnel } from "./proxy.js";

const WINDOW_BYTES = 8 * 1024 * 1024;
const FRAME_BYTES = 1024 * 1024;
// Node's default of 10 MB rejects calls while batches are in flight. Their callers bound them.
const SESSION_MEGABYTES = 1024 * 1024;
const MAX_STREAM_ID = 2 ** 30;
const RECONNECT_BACKOFF_MS = 100;
// How long each address of a host is tried. Node's default is too short for distant nodes.
const ADDRESS_TIMEOUT_MS = 1_000;
// Silence is counted in ticks, so a blocked event loop counts as one, however long it lasts.
const TICKS_UNTIL_PING = 2;
const TICKS_UNTIL_CLOSE = 6;

export interface ConnectionSettings {
  secureContext: tls.SecureContext | undefined;
  silenceTimeoutMs: number;
  useProxy: boolean;
}

/** An HTTP/2 connection to a node. It keeps the process alive only while it is in use. */
export class Connection {
  /** Set during the attempt to connect. It resolves even if that fails. */
  opening?: Promise<void>;
  readonly #calls = new Set<Call>();
  readonly #lifetime = new Scope();
  readonly #keepalive: NodeJS.Timeout;
  #socket?: net.Socket;
  #session?: http2.ClientHttp2Session;
  #failure?: string;
  /** The likely cause of a failure at this stage. */
  #hint = "";
  #reconnectAt = Infinity;
  #silentTicks = 0;
  #bytesRead = 0;

  constructor(
    private readonly address: string,
    settings: ConnectionSettings,
    private readonly onClose: () => void,
  ) {
    const tickMs = settings.silenceTimeoutMs / TICKS_UNTIL_CLOSE;
    this.#keepalive = setInterval(() => this.#tick(), tickMs).unref();
    this.opening = this.#open(settings)
      .catch((error) => this.#fail(error))
      .finally(() => (this.opening = undefined));
  }

  /** Whether new calls need another connection. */
  get isRetired(): boolean {
    const session = this.#session;
    return session ? session.closed || session.destroyed : performance.now() >= this.#reconnectAt;
  }

  async #open({ secureContext, useProxy }: ConnectionSettings): Promise<void> {
    const { address } = this;
    const { signal } = this.#lifetime;
    const host = address.replace(/^\[|\]?:\d+$/g, "");
    const port = Number(address.split(":").at(-1));
    const proxy = useProxy && proxyFor(host);
    let socket = proxy
      ? await tunnel(proxy, address, signal)
      : net.connect({ host, port, autoSelectFamilyAttemptTimeout: ADDRESS_TIMEOUT_MS });
    this.#watch(socket.setNoDelay());
    if (!proxy) await once(socket, "connect", { signal });
    if (secureContext) {
      // A server name must not be an IP address (RFC 6066).
      const servername = net.isIP(host) ? undefined : host;
      socket = tls.connect({ socket, host, servername, secureContext, ALPNProtocols: ["h2"] });
      this.#watch(socket);
      await once(socket, "secureConnect", { signal });
    }
    if (signal.aborted) return void socket.destroy();
    const session = http2.connect(`${secureContext ? "https" : "http"}://${address}`, {
      createConnection: () => socket,
      maxSessionMemory: SESSION_MEGABYTES,
      settings: { enablePush: false, initialWindowSize: WINDOW_BYTES, maxFrameSize: FRAME_BYTES },
    });
    this.#session = session.on("error", (error) => this.#fail(error));
    if (!secureContext) this.#hint = "; the port may need TLS, or may not serve gRPC";
    session.once("remoteSettings", () => (this.#hint = ""));
    await once(session, "connect", { signal });
    session.setLocalWindowSize(WINDOW_BYTES);
    session.unref();
  }

  #watch(socket: net.Socket): void {
    this.#socket = socket;
    socket.on("error", (error) => this.#fail(error));
    socket.on("close", () => this.#fail(new Error("the node closed it")));
  }

  #tick(): void {
    const bytesRead = this.#socket?.bytesRead ?? 0;
    if (bytesRead !== this.#bytesRead) this.#silentTicks = 0;
    this.#bytesRead = bytesRead;
    const session = this.#session;
    if (session && !this.#calls.size && !this.#silentTicks) return;
    if (++this.#silentTicks > TICKS_UNTIL_CLOSE) this.close("the node does not respond");
    else if (this.#silentTicks > TICKS_UNTIL_PING && session && !session.destroyed)
      session.ping((error) => error || (this.#silentTicks = 0));
  }

  /** Must follow `opening`. */
  start(headers: http2.OutgoingHttpHeaders, onMessage: (message: Buffer) => void): Call {
    const session = this.#session;
    if (!session || this.isRetired) {
      throw noResponse(this.#failure ?? `the connection to ${this.address} is closing`, false);
    }
    const stream = session.request(headers);
    if (stream.id! > MAX_STREAM_ID) session.close();
    const call = new Call(stream, onMessage);
    if (this.#calls.add(call).size === 1) session.ref();
    void call.ended.then(() => {
      this.#calls.delete(call);
      if (!this.#calls.size) session.unref();
    });
    return call;
  }

  #fail(error: NodeJS.ErrnoException): void {
    // The error for a host with several addresses has no message.
    const reason = error.message.trim() || String(error.code);
    const isPlaintext = error.code === "ERR_SSL_WRONG_VERSION_NUMBER";
    this.close(isPlaintext ? "the port does not use TLS" : reason + this.#hint);
  }

  close(reason: string): void {
    if (this.#failure) return;
    this.#failure = `the connection to ${this.address} failed: ${reason}`;
    this.#reconnectAt = performance.now() + RECONNECT_BACKOFF_MS;
    clearInterval(this.#keepalive);
    this.#lifetime.abort();
    this.#session?.destroy();
    this.#socket?.destroy();
    const error = noResponse(this.#failure);
    for (const call of this.#calls) call.cancel(error);
    this.onClose();
  }
}
