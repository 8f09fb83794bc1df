"""The settings of a cluster, and channels that use them."""

import contextlib
import os
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import grpc

from . import _endpoints, _gevent
from ._credentials import Credentials, basic, from_environment, signed, variable
from ._errors import Error
from ._timers import PATIENT_SECONDS

_MESSAGE_BYTES_MAX = 16 << 20
_OPTIONS = [
    # A connection for each channel. In a proxy, checkpoints would otherwise wait behind records.
    ("grpc.use_local_subchannel_pool", 1),
    # A record can have 10 MiB, which is more than gRPC's default limit.
    ("grpc.max_receive_message_length", _MESSAGE_BYTES_MAX),
    # Without keepalive, a call to a frozen node never ends.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # gRPC's probe of the bandwidth enlarges the frames, and on a slow link its ping times out behind one. A fixed
    # window fills a fast, distant link instead.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 8 << 20),
]
# For a connection on which a ping can wait behind records.
PATIENT_PING = ("grpc.http2.ping_timeout_ms", PATIENT_SECONDS * 1000)
_grpc_process: int | None = None
# Whether Python has reported a fork after the first use. It saves a put the system call of `is_forked`.
has_seen_fork = False


def claim_process() -> None:
    """gRPC's threads do not survive a fork, and an inherited writer id would have new records taken for resends."""
    global _grpc_process
    if not _grpc_process:
        _grpc_process = os.getpid()
        _gevent.switch_grpc()
        # Once glibc has freed a block of this size, it keeps the memory of smaller ones. It would otherwise return the
        # pages of each message to the kernel, and fault them in again for the next. These pages are never touched.
        bytes(_MESSAGE_BYTES_MAX)
    if is_forked():
        raise RuntimeError(
            "this process is a fork of one that has used anabranch_client, which gRPC does not support: "
            'fork before the first put or call, or use the start method "spawn" of multiprocessing'
        )


def is_forked() -> bool:
    return _grpc_process not in (None, os.getpid())


def _note_fork() -> None:
    global has_seen_fork
    has_seen_fork = is_forked()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_note_fork)


class Client:
    """Where to connect, and as whom. It holds no connection. An omitted argument comes from its variable.

    `credentials` can be a function, which runs before each call and should cache its result. `tls` replaces `ca_file`,
    for example to add a client certificate. With `always_sign=False`, calls over TLS carry the secret key itself
    instead of a signature. A wrong clock needs that, and so does a proxy that rewrites the authority.

    Raises:
        ValueError: A setting is invalid. Or no endpoint is set, and another variable names a cluster or a profile.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        credentials: Credentials | Callable[[], Credentials | None] | None = None,
        region: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        tls: grpc.ChannelCredentials | None = None,
        tls_server_name: str | None = None,
        always_sign: bool = True,
    ) -> None:
        if endpoints is None:
            endpoints = _endpoints.from_variables()
        listed = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        self.endpoints = [endpoint.strip() for endpoint in listed if endpoint.strip()]
        self._targets = {endpoint: _endpoints.address(endpoint) for endpoint in self.endpoints or [""]}

        self._credentials = credentials or from_environment()
        self._region = region or variable("AWS_REGION") or variable("AWS_DEFAULT_REGION") or "us-east-1"
        self._always_sign = always_sign
        self._server_name = tls_server_name or variable("ANABRANCH_TLS_SERVER_NAME")
        self._tls = tls
        self._ca_file = None if tls else ca_file or variable("ANABRANCH_CA_FILE") or variable("AWS_CA_BUNDLE")
        self._roots: bytes | None = None
        if any(endpoint.startswith("https://") for endpoint in self.endpoints):
            self._read_ca_file()

    def channel(self) -> grpc.Channel:
        """Opens a channel for the generated stubs, to the first endpoint that responds. Close it after use.

        It blocks for up to 5 s for each endpoint in turn, and raises `Error` with the cause for each if none responds.
        The channel stays with its endpoint. Its calls are not retried, and have no time limit without a `timeout`.
        """
        causes = []
        for endpoint in self.endpoints:
            channel = self._open(endpoint)
            try:
                channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=5)
            except grpc.RpcError as error:
                channel.close()
                causes.append(f"{endpoint}: {error.details()}")
            else:
                return channel
        raise Error("UNAVAILABLE", f"no endpoint responds: {'; '.join(causes)}", "UNAVAILABLE")

    def _read_ca_file(self) -> None:
        self._roots = _certificates(Path(self._ca_file)) if self._ca_file else None

    def _open(self, endpoint: str, *extra_options: tuple[str, int]) -> grpc.Channel:
        claim_process()
        target = self._targets[endpoint]
        is_tls = endpoint.startswith("https://")

        def metadata(method: str) -> dict[str, str]:
            keys = self._credentials() if callable(self._credentials) else self._credentials
            if not keys:
                return {}
            return basic(keys) if is_tls and not self._always_sign else signed(keys, self._region, target, method)

        options = [*dict([*_OPTIONS, *extra_options]).items(), ("grpc.default_authority", target)]
        # Unlike other clients, gRPC would send even these calls to `https_proxy`.
        options += [("grpc.enable_http_proxy", 0)] if _endpoints.is_loopback(target) else []
        if is_tls:
            # The file may have new authorities. While it is being replaced, the earlier ones stay.
            with contextlib.suppress(ValueError):
                self._read_ca_file()
            options += [("grpc.ssl_target_name_override", self._server_name)] if self._server_name else []
            channel = grpc.secure_channel(target, self._tls or grpc.ssl_channel_credentials(self._roots), options)
        else:
            channel = grpc.insecure_channel(target, options)
        return grpc.intercept_channel(channel, _Authenticator(metadata))


class _Authenticator(
    grpc.UnaryUnaryClientInterceptor, grpc.UnaryStreamClientInterceptor, grpc.StreamStreamClientInterceptor
):
    def __init__(self, metadata: Callable[[str], dict[str, str]]) -> None:
        self._metadata = metadata

    def intercept_unary_unary(self, continuation: Callable[..., Any], details: Any, request: Any) -> Any:
        try:
            added = self._metadata(details.method)
        except Exception as error:
            raise Error("UNAVAILABLE", f"the credentials function failed: {error!r}", "UNAVAILABLE") from error
        return continuation(details._replace(metadata=[*(details.metadata or ()), *added.items()]), request)

    intercept_unary_stream = intercept_stream_stream = intercept_unary_unary


def _certificates(path: Path) -> bytes:
    try:
        text = path.read_bytes().decode("ascii", errors="ignore")
        pem = "\n".join(line.strip() for line in text.splitlines()) + "\n"
        # gRPC would report an invalid file only as a failed connection.
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except OSError as error:
        raise ValueError(f"the CA file {path} must be a readable file of PEM certificates in UTF-8: {error}") from None
    return pem.encode()
