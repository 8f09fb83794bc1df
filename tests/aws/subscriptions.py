"""Many subscriptions to one shard, read by one thread, so that a client's own work hardly delays what it times."""

import json
import selectors
import socket
import time
from urllib.parse import urlsplit

import clients
import h11
from botocore.eventstream import EventStreamBuffer

READ_BYTES = 1 << 16
# Seconds within which a node takes a connection, and between two tries to subscribe again.
CONNECT_SECONDS_MAX = 5
REST_SECONDS = 0.05


class Subscription:
    """One consumer's way through a shard: subscribed again, by the next node, whenever it ends. `start` is the type of
    the position where it begins."""

    def __init__(self, apis, nth, consumer, shard, start="LATEST"):
        self.apis = apis
        self.nth = nth
        self.consumer = consumer
        self.shard = shard
        self.start = start
        self.continuation = None
        self.socket = None
        self.due = 0.0
        # (sequence number, when it arrived), in the order of arrival.
        self.records = []
        self.is_begun = False
        # How often it was begun, and what ended or refused it.
        self.begun = 0
        self.reasons = []

    def subscribe(self):
        """Sends the call. Whether a node took it."""
        position = {"Type": self.start}
        if self.continuation:
            position = {"Type": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": self.continuation}
        request = {"ConsumerARN": self.consumer, "ShardId": self.shard, "StartingPosition": position}
        api, body = self.apis[self.nth % len(self.apis)], json.dumps(request).encode()
        address = urlsplit(api)
        headers = {"Host": address.netloc, "Content-Length": str(len(body)), **clients.target("SubscribeToShard")}
        self.http, self.events, self.refusal = h11.Connection(h11.CLIENT), EventStreamBuffer(), None
        call = h11.Request(method="POST", target="/", headers=list(clients.signed_headers(api, body, headers).items()))
        sent = self.http.send(call) + self.http.send(h11.Data(data=body)) + self.http.send(h11.EndOfMessage())
        try:
            self.socket = socket.create_connection((address.hostname, address.port), CONNECT_SECONDS_MAX)
            if address.scheme == "https":
                self.socket = clients.tls_context().wrap_socket(self.socket, server_hostname=address.hostname)
            self.socket.sendall(sent)
        except OSError as error:
            self.end(str(error))
            return False
        self.socket.setblocking(False)
        return True

    def end(self, reason):
        """Goes on with the next node in a moment."""
        if self.socket:
            self.socket.close()
        self.socket, self.is_begun = None, False
        self.due = time.monotonic() + REST_SECONDS
        self.nth += 1
        self.reasons.append(reason)

    def receive(self):
        """What the socket has."""
        try:
            return self.socket.recv(READ_BYTES)
        except OSError:
            return b""

    def take(self, received, at):
        """Notes what arrived; why the subscription is over, when it is."""
        self.http.receive_data(received)
        try:
            while True:
                event = self.http.next_event()
                if event is h11.NEED_DATA:
                    return None
                if isinstance(event, h11.Response):
                    self.refusal = None if event.status_code == 200 else b""
                elif isinstance(event, h11.Data) and self.refusal is None:
                    self.events.add_data(bytes(event.data))
                    for message in self.events:
                        over = self._note(message.to_response_dict(), at)
                        if over:
                            return over
                elif isinstance(event, h11.Data):
                    self.refusal += bytes(event.data)
                else:
                    return self.refusal.decode() if self.refusal else "its stream ended"
        except h11.RemoteProtocolError as error:
            return str(error)

    def _note(self, message, at):
        headers = message["headers"]
        if headers[":message-type"] != "event":
            return headers.get(":exception-type", headers.get(":error-code"))
        if headers[":event-type"] == "initial-response":
            self.is_begun = True
            self.begun += 1
            return None
        event = json.loads(message["body"])
        # None at the end of a closed shard.
        self.continuation = event.get("ContinuationSequenceNumber")
        self.note(event, at)
        return None

    def note(self, event, at):
        """What it is told."""
        self.records += [(record["SequenceNumber"], at) for record in event["Records"]]


def read_all(subscriptions, stop):
    """Keeps all of them subscribed and reads what comes, until `stop` is set."""
    with selectors.DefaultSelector() as selector:
        while not stop.is_set():
            now = time.monotonic()
            for each in subscriptions:
                if each.socket is None and each.due <= now and each.subscribe():
                    selector.register(each.socket, selectors.EVENT_READ, each)
            # Everything is taken from the sockets before any of it is looked at.
            arrived = [(key.data, key.data.receive(), time.monotonic()) for key, _ in selector.select(REST_SECONDS)]
            for each, received, at in arrived:
                over = each.take(received, at)
                if over:
                    selector.unregister(each.socket)
                    each.end(over)
    for each in subscriptions:
        if each.socket:
            each.socket.close()
