"""A TCP proxy that stops an upload after a number of bytes, so that a test can kill the client in the middle of it."""

import contextlib
import select
import socket
import socketserver
import threading
from urllib.parse import urlsplit


class Stall(socketserver.ThreadingTCPServer):
    """Forwards `endpoint` to `target`. Once clients have sent `limit_bytes`, it drops their data and sets `reached`."""

    def __init__(self, target, limit_bytes):
        super().__init__(("127.0.0.1", 0), None)
        self.target, self.bytes_left = urlsplit(target), limit_bytes
        self.endpoint = f"http://127.0.0.1:{self.server_address[1]}"
        self.lock, self.reached = threading.Lock(), threading.Event()

    def __enter__(self):
        threading.Thread(target=self.serve_forever).start()
        return self

    def __exit__(self, *_failure):
        """Waits until the clients have disconnected."""
        self.shutdown()
        self.server_close()

    def finish_request(self, client, _address):
        with contextlib.suppress(OSError), socket.create_connection((self.target.hostname, self.target.port)) as server:
            while True:
                for source in select.select([client, server], [], [])[0]:
                    data = source.recv(1 << 16)
                    if not data:
                        return
                    if source is server:
                        client.sendall(data)
                    elif self._admits(len(data)):
                        server.sendall(data)

    def _admits(self, size):
        with self.lock:
            self.bytes_left -= size
            if self.bytes_left < 0:
                self.reached.set()
            return self.bytes_left >= 0
