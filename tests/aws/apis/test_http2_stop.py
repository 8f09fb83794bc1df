"""HTTP/2 clients of a stopping node. Like curl, httpx reads its connection only during a call."""

import signal
import socket
import time
from urllib import parse

import clients
import h2.connection
import h2.events
import httpx

# Open calls get 25 s.
PROMPT_STOP_SECONDS_MAX = 15


def _connect(node):
    address = parse.urlsplit(node.api)
    return socket.create_connection((address.hostname, address.port), clients.CALL_SECONDS_MAX)


def _events_until_goaway(node, head):
    state = h2.connection.H2Connection()
    state.initiate_connection()
    state.send_headers(1, head.items(), end_stream=True)
    events = []
    with _connect(node) as connection:
        connection.sendall(state.data_to_send())
        while not any(isinstance(event, h2.events.ConnectionTerminated) for event in events):
            data = connection.recv(1)
            assert data, "the node closed the connection without GOAWAY"
            events += state.receive_data(data)
    return events


def an_idle_client_delays_no_stop(own_node):
    with httpx.Client(base_url=own_node.api, http1=False, http2=True, trust_env=False) as idle:
        assert idle.get("/health/ready").status_code == 200
        begun = time.monotonic()
        own_node.stop()
        assert time.monotonic() - begun < PROMPT_STOP_SECONDS_MAX


def a_client_that_connects_during_a_stop_gets_its_response_and_then_goaway(own_node):
    # A request without its body keeps the node from exiting.
    with _connect(own_node) as unfinished:
        headers = clients.target("ListStreams") | {"Host": "node", "Content-Length": "2", "Expect": "100-continue"}
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        unfinished.sendall(f"POST / HTTP/1.1\r\n{lines}\r\n".encode())
        assert unfinished.recv(1 << 10).startswith(b"HTTP/1.1 100 ")
        with _connect(own_node) as idle:
            idle.sendall(b"HEAD /health/live HTTP/1.1\r\nHost: node\r\n\r\n")
            assert idle.recv(1 << 10).startswith(b"HTTP/1.1 200 ")
            own_node.process.send_signal(signal.SIGTERM)
            assert not idle.recv(1), "the drain closes idle connections"

        for method, path, status in [("POST", "/", b"503"), ("GET", "/health/live", b"200")]:
            head = {":method": method, ":scheme": "http", ":path": path, ":authority": "node"}
            events = _events_until_goaway(own_node, head)
            [response] = [event for event in events if isinstance(event, h2.events.ResponseReceived)]
            assert dict(response.headers)[b":status"] == status
            assert any(isinstance(event, h2.events.StreamEnded) for event in events)
    assert own_node.wait() == 0
