"""Relays in front of the peer ports of servers, which keep the bytes that they can read."""

import contextlib
import selectors
import socket
import ssl
import threading
from collections.abc import Iterable
from pathlib import Path

from cluster import Member

TLS_HANDSHAKE = b"\x16"


class PeerRelay(contextlib.closing["PeerRelay"]):
    """Forwards TCP to `target`. It can instead reject TLS, or end it with the `certificate` and begin it again."""

    def __init__(self, target: str, passes_tls: bool = True, certificate: tuple[Path, Path] | None = None) -> None:
        super().__init__(self)
        self.target = target
        self.passes_tls = passes_tls
        self.certificate = certificate
        self.directions: list[bytearray] = []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def has_seen(self, text: bytes) -> bool:
        return any(text in bytes(passed) for passed in list(self.directions))

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self.listener.accept()[0]], daemon=True).start()

    def _serve(self, near: socket.socket) -> None:
        host, port = self.target.split(":")
        with contextlib.suppress(OSError), near, socket.create_connection((host, int(port))) as far:
            is_tls = near.recv(1, socket.MSG_PEEK) == TLS_HANDSHAKE
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if is_tls and self.certificate:
                self._end_tls(near, far, self.certificate)
            elif self.passes_tls or not is_tls:
                self._forward(near, far)

    def _end_tls(self, near: socket.socket, far: socket.socket, certificate: tuple[Path, Path]) -> None:
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.load_cert_chain(*certificate)
        client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        client.check_hostname = False
        client.verify_mode = ssl.CERT_NONE
        for context in (server, client):
            context.set_alpn_protocols(["anabranch-bound"])
        with server.wrap_socket(near, server_side=True) as inner, client.wrap_socket(far) as outer:
            self._forward(inner, outer)

    def _forward(self, near: socket.socket, far: socket.socket) -> None:
        """One thread serves both directions, because a TLS socket cannot be shared."""
        passed = {near: bytearray(), far: bytearray()}
        self.directions.extend(passed.values())
        with selectors.DefaultSelector() as selector:
            selector.register(near, selectors.EVENT_READ, (near, far))
            selector.register(far, selectors.EVENT_READ, (far, near))
            while True:
                for key, _ in selector.select():
                    source, sink = key.data
                    source.setblocking(False)
                    try:
                        data = source.recv(1 << 16)
                    except BlockingIOError, ssl.SSLWantReadError:
                        continue
                    if not data:
                        return
                    passed[source] += data
                    sink.setblocking(True)
                    sink.sendall(data)


def advertise(members: Iterable[Member], relays: Iterable[PeerRelay]) -> None:
    """Lets servers of one list reach each other only through the relays."""
    for file in [Path(member.start_command[-1]) for member in members]:
        text = file.read_text()
        for relay in relays:
            text = text.replace(f'peer = "{relay.target}"', f'peer = "{relay.address}"')
        file.write_text(text)
