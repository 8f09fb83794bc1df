"""Slow handlers for the programs that have none of their own. Each appends the records' data to a file."""

import ctypes
import fcntl
import os
import threading
import time
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import proxies
import pytest
from triggers import texts

PIPE_BYTES = 4096


@contextmanager
def slow_pipe(output, delay_ms):
    """Yields the end to write to. Lines count when they are written, and then occupy the pipe for their time."""
    source, sink = os.pipe()
    fcntl.fcntl(sink, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    threading.Thread(target=_drain, args=(source, output, delay_ms), daemon=True).start()
    with open(sink, "wb") as end:
        yield end


def _drain(source, output, delay_ms):
    copy_source, copy_sink = os.pipe()
    # tee(2) copies from a pipe without consuming.
    tee = ctypes.CDLL(None).tee
    with output.open("ab", buffering=0) as file:
        while (length := tee(source, copy_sink, ctypes.c_size_t(PIPE_BYTES), 0)) > 0:
            data = os.read(copy_source, length)
            file.write(data)
            time.sleep(data.count(b"\n") * delay_ms / 1000)
            os.read(source, length)
    for descriptor in (source, copy_source, copy_sink):
        os.close(descriptor)


@contextmanager
def distant_node(api, round_trip_ms):
    """Yields an endpoint for the node."""
    if proxies.lacking():
        pytest.skip(proxies.lacking())
    with proxies.Proxy() as proxy:
        address = proxy.door(1, api.removeprefix("http://"))
        proxy.shape(round_trip_ms=round_trip_ms)
        yield f"http://{address}"


class _Server(ThreadingHTTPServer):
    request_queue_size = 128


@contextmanager
def slow_webhook(output, delay_ms, call_ms, fails_at, host="127.0.0.1"):
    """Yields the URL for a trigger. A batch fails whole."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            lines = texts(self.rfile.read(int(self.headers["Content-Length"])))
            if fails_at not in lines:
                with output.open("ab", buffering=0) as file:
                    file.write("".join(f"{line}\n" for line in lines).encode())
                time.sleep((call_ms + len(lines) * delay_ms) / 1000)
            with suppress(ConnectionError):
                self.send_response_only(500 if fails_at in lines else 200)
                self.end_headers()

    with _Server((host, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"http://{host}:{server.server_port}"
        finally:
            server.shutdown()
