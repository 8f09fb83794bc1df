"""A slow name server for child processes. Each gets a mount namespace, so the machine's resolv.conf is never touched.

    with NameServer(tmp_path, delay_seconds=4) as names:
        subprocess.run(names.command(program, "--endpoint", by_name(node.api)))
"""

import contextlib
import random
import socket
import struct
import subprocess
import threading

import pytest

NAME = "node.anabranch.test"
_TYPE_A = 1
_HEADER_BYTES = 12
_BIND_ATTEMPTS = 20


def by_name(endpoints):
    """Replaces the loopback address in one or several URLs."""
    return endpoints.replace("127.0.0.1", NAME)


class NameServer(contextlib.ExitStack):
    """Resolves every name to 127.0.0.1, without a time to live. It skips the test where it lacks the rights.

    A test may change `delay_seconds` at any time, and `None` drops the queries. With `is_first_silent`, resolv.conf
    first lists a server that never responds. `lookups` has the name of each query for an IPv4 address.

    For other network namespaces, it listens at `host`, and gives the names in `addresses` their own ones.
    """

    def __init__(self, folder, delay_seconds=0, is_first_silent=False, host=None):
        super().__init__()
        self.delay_seconds = delay_seconds
        self.lookups = []
        self.addresses = {}
        self._host = host
        self._settings = folder / f"resolv-{random.getrandbits(32):08x}.conf"
        self._is_first_silent = is_first_silent
        self._is_closed = False

    def __enter__(self):
        self._settings.touch()
        try:
            subprocess.run(self.command("true"), check=True, capture_output=True)
            listeners = [self._listen() for _ in range(1 + self._is_first_silent)]
        except (PermissionError, FileNotFoundError, subprocess.CalledProcessError):
            self.close()
            pytest.skip("cannot replace resolv.conf: run the tests as root, and in a container with --privileged")
        self._settings.write_text("".join(f"nameserver {listener.getsockname()[0]}\n" for listener in listeners))

        thread = threading.Thread(target=self._serve, args=(listeners[-1],), daemon=True)
        thread.start()
        self.callback(thread.join)
        self.callback(setattr, self, "_is_closed", True)
        return self

    def command(self, *words):
        """The command that runs `words` with this server. The program keeps the process id, so signals reach it."""
        script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
        return ["unshare", "--mount", "--propagation=private", "sh", "-c", script, *map(str, [self._settings, *words])]

    def _listen(self):
        """resolv.conf cannot name a port, so concurrent tests differ in their loopback addresses."""
        listener = self.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        listener.settimeout(0.1)
        for attempt in range(1, _BIND_ATTEMPTS + 1):
            try:
                listener.bind((self._host or f"127.53.{random.randrange(256)}.{random.randrange(1, 255)}", 53))
                break
            except OSError:
                if attempt == _BIND_ATTEMPTS:
                    raise
        return listener

    def _serve(self, listener):
        while not self._is_closed:
            try:
                query, peer = listener.recvfrom(512)
            except TimeoutError:
                continue
            name, kind, response = _respond(query, self.addresses)
            if kind == _TYPE_A:
                self.lookups.append(name)
            if (delay := self.delay_seconds) is not None:
                timer = threading.Timer(delay, _send, [listener, response, peer])
                timer.daemon = True
                timer.start()


def _respond(query, addresses):
    """Returns the name and type of a query, and its response (RFC 1035, section 4.1)."""
    labels = []
    offset = _HEADER_BYTES
    while length := query[offset]:
        labels.append(query[offset + 1 : offset + 1 + length].decode())
        offset += 1 + length
    [kind] = struct.unpack_from("!H", query, offset + 1)

    name = ".".join(labels)
    has_address = kind == _TYPE_A
    header = query[:2] + struct.pack("!5H", 0x8180, 1, has_address, 0, 0)
    question = query[_HEADER_BYTES : offset + 5]
    address = struct.pack("!3HIH", 0xC000 | _HEADER_BYTES, _TYPE_A, 1, 0, 4)
    address += socket.inet_aton(addresses.get(name, "127.0.0.1"))
    return name, kind, header + question + (address if has_address else b"")


def _send(listener, response, peer):
    # The test may have ended meanwhile.
    with contextlib.suppress(OSError):
        listener.sendto(response, peer)
