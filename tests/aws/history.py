"""What clients do and see of a stream, as lines that `tests/checker` judges.

A record's data begins with the number of its put, so that whoever reads it knows which one it is.
"""

import base64
import hashlib
import http.client
import json
import os
import random
import subprocess
import threading
import time
from dataclasses import dataclass

import clients

FORMAT = 1
# A run of it follows the number of a record, so that a search of the logs can find records.
FILLER = b"x"
CALL_SECONDS_MAX = 20
# What a client waits after a call that failed, in seconds.
BACKOFF_SECONDS = 0.05
# So many calls a client makes through another node before it tries its own again.
CALLS_AWAY = 100
CHECK_SECONDS_MAX = 600
# How long it may take to read all that a shard has.
TIP_SECONDS_MAX = 300
# How often a reader that was answered records asks once more for what has arrived since one of them.
READS_SINCE = 0.02
# Told by a node that stood still while it read the request; SDKs send it again.
TOO_SLOW = "RequestTimeoutException"
THROTTLED = "ProvisionedThroughputExceededException"
NOT_WRITTEN = {THROTTLED, "ServiceUnavailable"}


def _digest(data):
    return int.from_bytes(hashlib.blake2b(data, digest_size=8).digest(), "big")


class History:
    """Lines of a file, in the order in which things happened. Threads share it."""

    def __init__(self, path):
        self.path = path
        self.file = path.open("w", encoding="ascii")
        self.lock = threading.Lock()
        self.last_op = 0
        # When calls of which records were stored began and were answered, and which shards took some.
        self.stored_calls = []
        self.tell(event="begin", format=FORMAT)

    def next_op(self):
        with self.lock:
            self.last_op += 1
            return self.last_op

    def tell(self, **event):
        line = json.dumps(event)
        with self.lock:
            self.file.write(line + "\n")

    def note_stored(self, began, shards):
        with self.lock:
            self.stored_calls.append((began, time.monotonic(), frozenset(shards)))

    def close(self):
        self.file.close()

    def judged(self):
        """What `tests/checker` says of it, once it is closed. Every promise has to be kept."""
        checker = [os.environ["ANABRANCH_CHECKER"], str(self.path)]
        judged = subprocess.run(checker, capture_output=True, text=True, timeout=CHECK_SECONDS_MAX)
        assert judged.returncode == 0, judged.stdout + judged.stderr
        return judged.stdout.strip()


class Connections:
    """One connection at a time, to the `nth` node. After a failure it goes to any that runs, and comes back in time:
    clients that stayed where they found a node would all end up at one, and wait together when that stands still."""

    def __init__(self, cluster, rng, nth):
        self.cluster, self.rng, self.nth = cluster, rng, nth
        self.kept, self.is_back = None, False
        self.calls_away = 0

    def call(self, operation, body):
        """The answer, or None where there is none."""
        try:
            self._open()
            answer = self.kept.call(operation, body)
        # No node runs, or the one that was asked has gone.
        except (IndexError, OSError, http.client.HTTPException):
            self.close()
            return None
        if answer.status == 408 and answer.error()[0] == TOO_SLOW:
            self.close()
            return None
        return answer

    def _open(self):
        self.calls_away -= 1
        if self.kept is not None and (self.is_back or self.calls_away > 0):
            return
        # Another thread adds and removes nodes.
        members = list(self.cluster.nodes.values())
        own = members[self.nth % len(members)]
        running = [member.api for member in members if member.is_running()]
        self.is_back = own.api in running and self.calls_away <= 0
        api = own.api if self.is_back else self.rng.choice(running)
        self.close()
        self.kept = clients.Kept(api, CALL_SECONDS_MAX)

    def close(self):
        """The next calls go elsewhere."""
        if self.kept is not None:
            self.kept.close()
            self.kept = None
        self.calls_away = CALLS_AWAY


class Writer:
    """Puts batches of records with keys of its own, each record once."""

    def __init__(self, history, cluster, stream, number, seed):
        self.history, self.stream, self.number = history, stream, number
        self.rng = random.Random(f"writer {number} {seed}")
        self.connections = Connections(cluster, self.rng, number)

    def write(self, records_max, keys, record_bytes_max):
        """One call; whether all of it was acknowledged."""
        puts = []
        for _ in range(self.rng.randint(1, records_max)):
            key = f"{self.number}-{self.rng.randrange(keys)}"
            puts.append(self._begin(key, self._filler(self.rng.randrange(record_bytes_max))))
        return self._put(puts)

    def write_at(self, hash_key, records=1, filler_bytes=0):
        """One call of records that go where `hash_key` does; whether all of it was acknowledged."""
        puts = [self._begin(f"{self.number}-at-{hash_key}", self.rng.randbytes(filler_bytes)) for _ in range(records)]
        return self._put([(op, record | {"ExplicitHashKey": str(hash_key)}) for op, record in puts])

    def _filler(self, size):
        """Text that shrinks to half, so that large puts are stored compressed and still fill the log."""
        return (FILLER * 32 + self.rng.randbytes(size).hex().encode())[:size]

    def _begin(self, key, content):
        """A put's number, and its record."""
        op = self.history.next_op()
        data = f"{op} ".encode() + content
        self.history.tell(event="put", op=op, client=self.number, key=key, digest=_digest(data), bytes=len(data) + len(key))
        return op, {"Data": base64.b64encode(data).decode(), "PartitionKey": key}

    def _put(self, puts):
        began = time.monotonic()
        answer = self.connections.call("PutRecords", {"StreamName": self.stream, "Records": [r for _, r in puts]})
        told = answer.json()["Records"] if answer is not None and answer.status == 200 else [None] * len(puts)
        if answer is not None and answer.status != 200:
            assert answer.is_retryable(), answer.error()
            if answer.status < 500:
                told = [{"ErrorCode": THROTTLED}] * len(puts)
        shards = {self._told(op, record) for (op, _), record in zip(puts, told)} - {None}
        if shards:
            self._note_stored(began, shards)
        acknowledged = all(record and "SequenceNumber" in record for record in told)
        if not acknowledged:
            self.connections.close()
            time.sleep(BACKOFF_SECONDS)
        return acknowledged

    def _note_stored(self, began, shards):
        self.history.note_stored(began, shards)

    def _told(self, op, record):
        """The shard that has stored the record, where one has."""
        if record is None:
            self.history.tell(event="unknown", op=op)
        elif "SequenceNumber" in record:
            shard = shard_number(record["ShardId"])
            self.history.tell(event="stored", op=op, shard=shard, sequence=record["SequenceNumber"])
            return shard
        else:
            kind = "refused" if record["ErrorCode"] in NOT_WRITTEN else "unknown"
            self.history.tell(event=kind, op=op)
        return None


class Reader:
    """Follows one shard from its oldest record on, asking one node or another. `children` are those that took its
    place, once it has come to the shard's end."""

    # What it may be told of its own call; it asks for another iterator then.
    refusals = {"ExpiredIteratorException"}

    def __init__(self, history, cluster, stream, number, shard, seed):
        self.history, self.stream, self.number, self.shard = history, stream, number, shard
        self.rng = random.Random(f"reader {number} {shard} {seed}")
        self.connections = Connections(cluster, self.rng, number + shard)
        self.iterator, self.last, self.children = None, None, None

    def has_ended(self):
        return self.children is not None

    def read(self):
        """One call; whether it came to the shard's newest record, None where it failed."""
        if self.iterator is None:
            self.iterator = self._place()
        if self.iterator is None:
            return self._failed()
        op = self.history.next_op()
        self.history.tell(event="read", op=op, reader=self.number, shard=self.shard, after=self.last)
        answer = self.connections.call("GetRecords", {"ShardIterator": self.iterator})
        if answer is None or answer.status != 200:
            if answer is not None and answer.status < 500:
                assert answer.error()[0] in self.refusals, answer.error()
                self.iterator = None
            return self._failed()
        body = answer.json()
        self.iterator = body.get("NextShardIterator")
        if self.iterator is None:
            self.children = [shard_number(child["ShardId"]) for child in body["ChildShards"]]
        records, tip = self._tell(op, body)
        if records:
            self.last = records[-1]["sequence"]
            if self.rng.random() < READS_SINCE:
                self._read_since(self.rng.choice(records)["arrival_ms"])
        return tip

    def _read_since(self, since_ms):
        """One call for what has arrived since, which may fail."""
        iterator = self._iterator(ShardIteratorType="AT_TIMESTAMP", Timestamp=since_ms / 1000)
        if iterator is None:
            return
        op = self.history.next_op()
        self.history.tell(event="read_since", op=op, reader=self.number, shard=self.shard, since_ms=since_ms)
        answer = self.connections.call("GetRecords", {"ShardIterator": iterator})
        if answer is not None and answer.status == 200:
            self._tell(op, answer.json())

    def _tell(self, op, body):
        """Tells what a call was answered: its records, and whether it came to the newest one."""
        records, tip = [seen(record) for record in body["Records"]], body["MillisBehindLatest"] == 0
        self.history.tell(event="seen", op=op, records=records, tip=tip, ended="NextShardIterator" not in body)
        return records, tip

    def to_tip(self):
        """Reads until nothing is left to be read."""
        ends_at = time.monotonic() + TIP_SECONDS_MAX
        while self.read() is not True:
            assert time.monotonic() < ends_at, f"shard {self.shard} could be read up to {self.last} only"

    def _place(self):
        if self.last is None:
            return self._iterator(ShardIteratorType="TRIM_HORIZON")
        return self._iterator(ShardIteratorType="AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=self.last)

    def _iterator(self, **where):
        asked = {"StreamName": self.stream, "ShardId": f"shardId-{self.shard:012}", **where}
        answer = self.connections.call("GetShardIterator", asked)
        return answer.json()["ShardIterator"] if answer is not None and answer.status == 200 else None

    def _failed(self):
        self.connections.close()
        time.sleep(BACKOFF_SECONDS)


@dataclass(frozen=True)
class Reshard:
    """A split or a merge to be asked for, the hash keys that it concerns, and how many shards are open then."""

    operation: str
    request: dict
    low: int
    high: int
    open_after: int


class Resharder:
    """Splits and merges shards of a stream, and tells which are open: between `least` and `most` of them."""

    def __init__(self, history, cluster, stream, least, most, seed):
        self.history, self.stream, self.least, self.most = history, stream, least, most
        self.rng = random.Random(f"resharder {seed}")
        self.connections = Connections(cluster, self.rng, 0)
        self.begun = 0

    def step(self):
        """Looks at the open shards and begins to split or merge some, which may fail."""
        reshard = self.choose()
        if reshard is not None:
            self.begin(reshard)

    def choose(self):
        """What comes next, by the shards that are open; None where no node tells them."""
        shards = self.look()
        if not shards:
            return None
        splits = len(shards) <= self.least or (len(shards) < self.most and self.rng.random() < 0.5)
        return self._split(shards) if splits else self._merge(shards)

    def look(self):
        """The open shards in the order of their ranges, which are told; None where no node tells them."""
        answer = self.connections.call("ListShards", {"StreamName": self.stream, "ShardFilter": {"Type": "AT_LATEST"}})
        if answer is None or answer.status != 200:
            self.connections.close()
            return None
        shards = sorted((*_range(shard), shard["ShardId"]) for shard in answer.json()["Shards"])
        told = [{"shard": shard_number(shard), "start": str(low), "end": str(high)} for low, high, shard in shards]
        self.history.tell(event="open", shards=told)
        return shards

    def begin(self, reshard):
        """Whether it was begun."""
        answer = self.connections.call(reshard.operation, {"StreamName": self.stream, **reshard.request})
        if answer is None or answer.status >= 500:
            self.connections.close()
            return False
        if answer.status != 200:
            # Another one is under way, or was since the listing.
            assert answer.error()[0] in ("ResourceInUseException", "InvalidArgumentException"), answer.error()
            return False
        self.begun += 1
        return True

    def _split(self, shards):
        low, high, shard = max(shards, key=lambda shard: shard[1] - shard[0])
        at = self.rng.randrange(low + 2, high)
        request = {"ShardToSplit": shard, "NewStartingHashKey": str(at)}
        return Reshard("SplitShard", request, low, high, len(shards) + 1)

    def _merge(self, shards):
        nth = self.rng.randrange(len(shards) - 1)
        (low, _, lower), (_, high, upper) = shards[nth : nth + 2]
        pair = [lower, upper]
        self.rng.shuffle(pair)
        request = {"ShardToMerge": pair[0], "AdjacentShardToMerge": pair[1]}
        return Reshard("MergeShards", request, low, high, len(shards) - 1)


def shard_number(shard):
    return int(shard.split("-")[1])


def _range(shard):
    keys = shard["HashKeyRange"]
    return int(keys["StartingHashKey"]), int(keys["EndingHashKey"])


def seen(record):
    """A record as the checker reads it."""
    data = base64.b64decode(record["Data"])
    return {
        "sequence": record["SequenceNumber"],
        "op": int(data.split(b" ", 1)[0]),
        "key": record["PartitionKey"],
        "digest": _digest(data),
        "arrival_ms": round(record["ApproximateArrivalTimestamp"] * 1000),
    }
