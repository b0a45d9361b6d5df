"""Connections to single nodes, with TLS and logins.

This uses the threaded API of grpcio: `grpc.aio` does not work reliably in two event loops, and the
application may have its own.
"""

import asyncio
import base64
import importlib.metadata
import inspect
import os
import queue
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol, Self, TypeVar

import grpc
from google.protobuf.message import Message

from ._clock import realtime
from ._errors import AuthenticationError, OttlaError, UnavailableError, from_status
from ._host import calls_in_flight
from ._runtime import Runtime


class Response(Protocol):
    @classmethod
    def FromString(cls, data: bytes, /) -> Self: ...


M = TypeVar("M", bound=Response)

MAX_MESSAGE_BYTES = 100 * 1024 * 1024

# Seconds after which a blocked event loop no longer delays a request for a newer token.
TOKEN_TIMEOUT = 1


@dataclass(frozen=True, kw_only=True)
class Credentials:
    """How to connect to a secured cluster. The connection uses TLS unless `tls` is false.

    Attributes:
        ca: A PEM file with the CAs of the nodes. Default: the public CAs that gRPC trusts.
        certificate: A PEM file with the client's certificate, and `key` with its private key.
        token: Returns an OAuth token. It is called in a thread for each request, so it should cache.
            With `AsyncClient` it may be async, and then runs in the application's event loop.
    """

    ca: str | Path | None = None
    certificate: str | Path | None = None
    key: str | Path | None = None
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    token: Callable[[], str | Awaitable[str]] | None = None
    tls: bool = True

    def __post_init__(self) -> None:
        if bool(self.certificate) != bool(self.key) or bool(self.user) != bool(self.password):
            raise ValueError("set `certificate` together with `key`, and `user` with `password`")
        if self.user and self.token:
            raise ValueError("set only one of `user` and `token`")

    @staticmethod
    def from_env() -> "Credentials":
        """Reads the variables of the `ottla` command, such as `OTTLA_TLS_CA` and `OTTLA_USER`."""

        def get(name: str) -> str | None:
            return os.environ.get(f"OTTLA_{name}") or None

        def first_line(path: str) -> str:
            return Path(path).read_text("utf-8-sig").partition("\n")[0]

        user, password_file, token_file = get("USER"), get("PASSWORD_FILE"), get("TOKEN_FILE")
        protects_login = (user or token_file) and get("PLAINTEXT_LOGIN") != "true"
        return Credentials(
            ca=get("TLS_CA"),
            certificate=get("TLS_CERTIFICATE"),
            key=get("TLS_KEY"),
            user=user,
            password=user and (first_line(password_file) if password_file else get("PASSWORD")),
            token=(lambda: first_line(token_file)) if token_file else None,
            tls=bool(get("TLS_CA") or get("TLS_CERTIFICATE") or protects_login),
        )


def method_of(request: Message) -> str:
    """Each file has one service, and each method its own request type."""
    [service] = request.DESCRIPTOR.file.services_by_name.values()
    return f"/{service.full_name}/{request.DESCRIPTOR.name.removesuffix('Request')}"


def _version() -> str:
    try:
        return importlib.metadata.version("ottla")
    except importlib.metadata.PackageNotFoundError:
        return "unknown"


@contextmanager
def _local_failures() -> Iterator[None]:
    """Background tasks report only this package's errors to those who wait for them."""
    try:
        yield
    except (RuntimeError, ValueError) as error:
        raise OttlaError(f"cannot start a request: {error}", indefinite=True) from error


class Transport:
    def __init__(
        self,
        runtime: Runtime,
        credentials: Credentials,
        client_id: str,
        silence_timeout: float,
        use_proxy: bool,
    ) -> None:
        if not (client_id.isascii() and client_id.isprintable() and len(client_id) < 256):
            raise ValueError("client_id must have at most 255 printable ASCII characters")
        self.client_id = client_id
        self._runtime, self._credentials = runtime, credentials
        files = credentials.ca, credentials.key, credentials.certificate
        self._pem = [Path(it).read_bytes() if it else None for it in files]
        self._channels: dict[tuple[str, bool], grpc.Channel] = {}
        runtime.tracks_loop = bool(credentials.token)
        self._token = ""
        self._token_request: asyncio.Future[str] | None = None
        self._has_connected = False
        third_ms = round(silence_timeout * 1000 / 3)
        self._options = [
            ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
            ("grpc.keepalive_time_ms", third_ms),
            ("grpc.keepalive_timeout_ms", 2 * third_ms),
            ("grpc.http2.ping_timeout_ms", 2 * third_ms),
            ("grpc.http2.max_pings_without_data", 0),
            ("grpc.http2.max_frame_size", 1024 * 1024),
            # Despite its name, this is the connect timeout.
            ("grpc.min_reconnect_backoff_ms", 3 * third_ms),
            ("grpc.initial_reconnect_backoff_ms", 100),
            ("grpc.max_reconnect_backoff_ms", 1000),
            # A restarted pod has a new address.
            ("grpc.dns_min_time_between_resolutions_ms", 1000),
            ("grpc.use_local_subchannel_pool", 1),
            ("grpc.enable_retries", 0),
            ("grpc.enable_http_proxy", int(use_proxy)),
            ("grpc.primary_user_agent", f"ottla-python/{_version()}"),
        ]

    def _channel(self, address: str, method: str) -> grpc.Channel:
        # Heartbeats and lease renewals must not wait behind records.
        key = address, ".LogService/" in method or ".KeyService/" in method
        if key not in self._channels:
            # Sentry and OpenTelemetry wrap these functions with interceptors that block.
            if self._credentials.tls:
                tls = grpc.ssl_channel_credentials(*self._pem)
                self._channels[key] = inspect.unwrap(grpc.secure_channel)(
                    address, tls, self._options
                )
            else:
                self._channels[key] = inspect.unwrap(grpc.insecure_channel)(address, self._options)
        return self._channels[key]

    async def _request_token(self, function: Callable[[], str | Awaitable[str]]) -> str:
        if not self._token_request or self._token_request.done():
            # Thread pools stop with the main thread, before the last flush.
            has_pool = threading.main_thread().is_alive()
            token = await asyncio.to_thread(function) if has_pool else function()
            if not inspect.isawaitable(token):
                return token
            loop = self._runtime.application_loop
            if not loop or loop.is_closed():
                loop = asyncio.get_running_loop()
            self._token_request = asyncio.wrap_future(
                asyncio.run_coroutine_threadsafe(self._store_token(token), loop)
            )
        request = self._token_request
        await asyncio.wait([request], timeout=TOKEN_TIMEOUT if self._token else None)
        return request.result() if request.done() and not request.cancelled() else self._token

    async def _store_token(self, token: Awaitable[str]) -> str:
        self._token = await token
        return self._token

    async def _headers(self) -> tuple[tuple[str, str], ...]:
        headers, login = {"ottla-client-id": self.client_id}, self._credentials
        if login.token:
            try:
                token = (await self._request_token(login.token)).strip()
            except Exception as error:
                raise AuthenticationError(f"no token: {error!r}", retriable=True) from error
            if not (token.isascii() and token.isprintable()):
                raise AuthenticationError("the token is not printable ASCII")
            headers["authorization"] = f"Bearer {token}"
        elif login.user:
            pair = base64.b64encode(f"{login.user}:{login.password}".encode())
            headers["authorization"] = f"Basic {pair.decode()}"
        return tuple(headers.items())

    async def call(
        self,
        address: str,
        request: Message,
        kind: type[M],
        timeout: float,
        fencing_token: int | None = None,
    ) -> M:
        method, done = method_of(request), asyncio.Event()
        rpc: Any = self._channel(address, method).unary_unary(method, None, kind.FromString)
        try:
            async with asyncio.timeout(max(timeout, TOKEN_TIMEOUT)):
                headers = await self._headers()
        except TimeoutError:
            raise AuthenticationError("the token function timed out", retriable=True) from None
        if fencing_token is not None:
            headers += (("ottla-fencing-token", str(fencing_token)),)
        # grpcio adds the timeout to `time.time()`, which a test may have frozen.
        skew = realtime() - time.time()
        with _local_failures():
            call = rpc.future(
                request.SerializeToString(), timeout + skew * (abs(skew) > 0.5), headers
            )
        calls_in_flight.add(done)
        call.add_done_callback(lambda _: self._runtime.soon(done.set))
        try:
            await done.wait()
            response: M = call.result()
            self._has_connected = True
            return response
        except grpc.RpcError as failure:
            error = from_status(failure)
            if isinstance(error, UnavailableError) and not (self._has_connected or self._pem[0]):
                error.args = (f"{error.args[0]} (a cluster with TLS needs `ca` or OTTLA_TLS_CA)",)
            raise error from None
        finally:
            calls_in_flight.discard(done)
            call.cancel()

    async def stream(
        self, address: str, first: Message, requests: queue.SimpleQueue[bytes | None], kind: type[M]
    ) -> AsyncGenerator[M, None]:
        """Yields responses, and fails when the stream ends. The caller's credit limits them."""
        method = method_of(first)
        requests.put(first.SerializeToString())
        rpc: Any = self._channel(address, method).stream_stream(method, None, kind.FromString)
        with _local_failures():
            call = rpc(iter(requests.get, None), metadata=await self._headers())
        responses: asyncio.Queue[M | Exception] = asyncio.Queue()

        def receive() -> None:
            end: Exception = UnavailableError("the stream ended", retriable=True, indefinite=True)
            try:
                for response in call:
                    self._runtime.soon(responses.put_nowait, response)
            except grpc.RpcError as failure:
                end = from_status(failure)
            except Exception as error:  # noqa: BLE001
                end = error
            self._runtime.soon(responses.put_nowait, end)

        threading.Thread(target=receive, name="ottla-stream", daemon=True).start()
        calls_in_flight.add(responses)
        try:
            while not isinstance(item := await responses.get(), Exception):
                yield item
            raise item
        finally:
            call.cancel()
            calls_in_flight.discard(responses)
            requests.put(None)

    def close(self) -> None:
        while self._channels:
            self._channels.popitem()[1].close()
