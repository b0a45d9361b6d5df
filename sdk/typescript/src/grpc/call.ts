import { constants, type ClientHttp2Stream, type IncomingHttpHeaders } from "node:http2";
import { Deferred } from "../async.js";
import type { OttlaError } from "../errors.js";
import { fromHttpStatus, fromTrailers, noResponse, toError } from "../status.js";
import { MessageDecoder, prefixOf } from "./framing.js";

/** One gRPC call on an HTTP/2 stream. */
export class Call {
  readonly #result = new Deferred<OttlaError | undefined>();
  /** Resolves after the last message, with the error unless the status is OK. */
  readonly ended = this.#result.promise;
  #trailers?: IncomingHttpHeaders;
  #hasEnded = false;

  constructor(
    private readonly stream: ClientHttp2Stream,
    onMessage: (message: Buffer) => void,
  ) {
    const decoder = new MessageDecoder();
    this.#on("response", (headers: IncomingHttpHeaders) => {
      if (headers["grpc-status"]) this.#finish(fromTrailers(headers));
      else if (!headers["content-type"]?.startsWith("application/grpc"))
        this.cancel(fromHttpStatus(Number(headers[":status"])));
    });
    this.#on("data", (data: Buffer) => {
      for (const message of decoder.push(data)) onMessage(message);
    });
    // Node emits these two events in either order.
    this.#on("trailers", (trailers: IncomingHttpHeaders) => {
      this.#trailers = trailers;
      if (stream.readableEnded) this.#finish(fromTrailers(trailers));
    });
    this.#on("end", () => this.#trailers && this.#finish(fromTrailers(this.#trailers)));
    this.#on("error", (error: Error) => this.cancel(noResponse(error.message)));
    this.#on("close", () => this.cancel(noResponse("the node closed the connection or the call")));
  }

  /** An exception in a listener would end the process, so it fails the call instead. */
  #on<T>(event: string, listener: (value: T) => void): void {
    this.stream.on(event, (value: T) => {
      try {
        if (!this.#hasEnded) listener(value);
      } catch (error) {
        this.cancel(toError(error));
      }
    });
  }

  write(message: Buffer, isLast = false): void {
    if (!this.stream.writable) return;
    this.stream.cork();
    this.stream.write(prefixOf(message));
    this.stream.write(message);
    if (isLast) this.stream.end();
    else this.stream.uncork();
  }

  cancel(error: OttlaError): void {
    this.#finish(error);
    this.stream.close(constants.NGHTTP2_CANCEL);
  }

  #finish(error: OttlaError | undefined): void {
    this.#hasEnded = true;
    this.#result.resolve(error);
    if (this.stream.writable) this.stream.end();
  }
}
