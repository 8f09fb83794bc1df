"""A proxy that loses the responses to puts, and the faults that happen before a client retries."""

import contextlib
import itertools
import json
import socket
import struct
import threading
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import urlsplit

import clients
import reading
from cluster import PATIENCE_SECONDS, Cluster, wait_until

STREAM = "once"
# Part of every acknowledgement, in JSON, CBOR and protobuf.
ACKNOWLEDGEMENT = b"shardId-"


class LossyProxy:
    """Forwards each connection to the next of `targets()`, whatever its protocol."""

    def __init__(self, targets: Callable[[], list[str]]) -> None:
        self.targets = targets
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.lock = threading.Lock()
        # Each client's socket, and whether its responses are dropped.
        self.connections: dict[socket.socket, bool] = {}
        self.is_losing = False
        self.lost, self.delivered = threading.Event(), threading.Event()
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def cut(self) -> None:
        """Resets every open connection."""
        with self.lock:
            for client in self.connections:
                _wake(client)

    @contextlib.contextmanager
    def losing(self, write: Callable[[], None] = lambda: None) -> Iterator[None]:
        """Enters once an acknowledgement is lost. Its client notices that only on exit, when its connection is reset."""
        assert self.delivered.wait(PATIENCE_SECONDS), "the client does not write"
        with self.lock:
            self.lost.clear()
            self.is_losing = True
        write()
        assert self.lost.wait(PATIENCE_SECONDS), "the client has stopped writing"
        yield
        with self.lock:
            self.delivered.clear()
            self.is_losing = False
            for client in [client for client, is_muted in self.connections.items() if is_muted]:
                _wake(client)

    def _accept(self) -> None:
        for turn in itertools.count():
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            threading.Thread(target=self._serve, args=(client, turn), daemon=True).start()

    def _serve(self, client: socket.socket, turn: int) -> None:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        targets = self.targets()
        address = urlsplit(targets[turn % len(targets)])
        with self.lock:
            self.connections[client] = False
        with contextlib.suppress(OSError), socket.create_connection((address.hostname, address.port or 0)) as node:
            responses = threading.Thread(target=self._respond, args=(node, client), daemon=True)
            responses.start()
            with contextlib.suppress(OSError):
                while data := client.recv(1 << 16):
                    node.sendall(data)
            _wake(node)
            responses.join()
        with self.lock:
            del self.connections[client]
            client.close()

    def _respond(self, node: socket.socket, client: socket.socket) -> None:
        recent = b""
        with contextlib.suppress(OSError):
            while data := node.recv(1 << 16):
                recent = recent[1 - len(ACKNOWLEDGEMENT) :] + data
                with self.lock:
                    acknowledges = ACKNOWLEDGEMENT in recent
                    is_muted = self.connections[client] = self.connections[client] or (self.is_losing and acknowledges)
                    if acknowledges and self.is_losing == is_muted:
                        (self.lost if is_muted else self.delivered).set()
                if not is_muted:
                    client.sendall(data)
        _wake(client)


def _wake(connection: socket.socket) -> None:
    """Ends the reads of a connection. Its thread then closes it."""
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RD)


def lose_responses_during_faults(cluster: Cluster, proxy: LossyProxy) -> None:
    """Lets splits, merges and leader kills fall between a stored put and its retry."""
    for faults in ["", "k", "s", "m", "ss", "mk", "smm", "sk"]:
        killed = None
        with proxy.losing():
            for fault in faults:
                kinesis = clients.kinesis(cluster.apis()[0], attempts=10)
                if fault == "k":
                    killed = cluster.leader(_group_of(cluster, _open_shards(kinesis)[0]["ShardId"]))
                    killed.kill()
                    for group in set(cluster.shard_groups(STREAM).values()):
                        cluster.leader(group)
                else:
                    reshard(kinesis, STREAM, is_split=fault == "s")
        assert proxy.delivered.wait(PATIENCE_SECONDS), "the client does not retry"
        if killed:
            killed.start()
            cluster.wait_settled()


def _group_of(cluster: Cluster, shard: str) -> Any:
    wait_until(lambda: shard in cluster.shard_groups(STREAM), f"{shard} in the status")
    return cluster.shard_groups(STREAM)[shard]


def _open_shards(kinesis: Any, stream: str = STREAM) -> list[Any]:
    shards = kinesis.list_shards(StreamName=stream, ShardFilter={"Type": "AT_LATEST"})["Shards"]
    return sorted(shards, key=lambda shard: int(shard["HashKeyRange"]["StartingHashKey"]))


def reshard(kinesis: Any, stream: str, is_split: bool) -> None:
    """Splits the shard with the lowest hash keys, or merges it with the next. Returns once the children are open."""
    first, *others = _open_shards(kinesis, stream)
    if is_split:
        middle = int(first["HashKeyRange"]["EndingHashKey"]) // 2
        kinesis.split_shard(StreamName=stream, ShardToSplit=first["ShardId"], NewStartingHashKey=str(middle))
    else:
        kinesis.merge_shards(
            StreamName=stream, ShardToMerge=first["ShardId"], AdjacentShardToMerge=others[0]["ShardId"]
        )
    wait_until(lambda: _open_shards(kinesis, stream)[0]["ShardId"] != first["ShardId"], "the end of a reshard")


def stored(endpoint: str, stream: str = STREAM) -> list[tuple[str, bytes]]:
    """The sequence number and the data of every record, parents before their children."""
    shards = reading.stream_to_tip(clients.kinesis(endpoint, attempts=10), stream)
    return [(record["SequenceNumber"], record["Data"]) for records in shards.values() for record in records]


def check_stored_once(cluster: Cluster, acknowledged: list[str]) -> None:
    """Checks that the stream has each of the records 0, 1, 2… once, at the sequence number that its writer received.

    A machine that stalls for seconds fails single records of a call. SDKs do not retry those, so they may be missing.
    """
    found = sorted((json.loads(data)["n"], number) for number, data in stored(cluster.apis()[0]))
    assert len(dict(found)) == len(found), "a record is stored twice"
    failed = {n for n, result in enumerate(acknowledged) if result == "InternalFailure"}
    assert [own for own in found if own[0] not in failed] == [
        own for own in enumerate(acknowledged) if own[0] not in failed
    ]
    assert len(failed) < len(found) / 4
    assert sum(node.metric("anabranch_storage_records_deduplicated_total") for node in cluster.running()) > 0
