"""A registered consumer that follows a shard, as lines that `tests/checker` judges (`history.py`)."""

import json
import random
import time

import cluster as clusters
import history
import subscriptions

# How long it listens to one subscription at the most, in seconds.
LISTENS_SECONDS = 0.5, 6
# How long it may take to hear all that a shard has, once the cluster is calm.
TIP_SECONDS_MAX = 300
# What a node may say while things go wrong: an earlier subscription still has the place or a later one has taken it,
# the shard cannot be read, the node cannot serve, it stood still while it read the request. Neither the consumer nor
# the shard is ever gone.
REFUSALS = {
    "ResourceInUseException",
    "InternalFailure",
    "InternalFailureException",
    "ServiceUnavailable",
    history.TOO_SLOW,
}


class Subscriber(subscriptions.Subscription):
    """Follows one shard from its oldest record on, subscribed to one node or another: used as `history.Reader`."""

    listens_seconds = LISTENS_SECONDS

    def __init__(self, told, cluster, consumer, number, shard, seed):
        super().__init__([], 0, consumer, f"shardId-{shard:012}", "TRIM_HORIZON")
        self.history, self.cluster, self.number, self.shard_number = told, cluster, number, shard
        self.rng = random.Random(f"subscriber {number} {shard} {seed}")
        self.last, self.children, self.heard = None, None, []

    def has_ended(self):
        return self.children is not None

    def read(self):
        """One subscription: what it tells within a while is one answer. Whether that came to the shard's newest
        record, None where there was none."""
        self.apis = self.cluster.apis()
        op, self.heard = self.history.next_op(), []
        self.history.tell(event="read", op=op, reader=self.number, shard=self.shard_number, after=self.last)
        if self.apis:
            self.nth = self.rng.randrange(len(self.apis))
            self._listen(time.monotonic() + self.rng.uniform(*self.listens_seconds))
        if not self.heard:
            time.sleep(history.BACKOFF_SECONDS)
            return None
        newest = self.heard[-1]
        if self.continuation is None:
            self.children = [history.shard_number(child["ShardId"]) for child in newest["ChildShards"]]
        records = [history.seen(record) for event in self.heard for record in event["Records"]]
        tip = newest["MillisBehindLatest"] == 0
        self.history.tell(event="seen", op=op, records=records, tip=tip, ended=self.has_ended())
        if records:
            self.last = records[-1]["sequence"]
        return tip

    def to_tip(self):
        """Listens until nothing is left to be told."""
        what = lambda: f"the tip of {self.shard} at {self.last}, subscriptions ended lately by {self.reasons[-5:]}"
        clusters.wait_until(lambda: self.read() is True, what, TIP_SECONDS_MAX)

    def _listen(self, until):
        if not self.subscribe():
            return
        over = None
        while over is None and (left := until - time.monotonic()) > 0:
            self.socket.settimeout(left)
            try:
                received = self.socket.recv(subscriptions.READ_BYTES)
            except TimeoutError:
                break
            except OSError:
                received = b""
            over = self.take(received, time.monotonic())
        if self.refusal and over == self.refusal.decode():
            assert json.loads(over)["__type"].split("#")[-1] in REFUSALS, over
        self.end(over)

    def _note(self, message, at):
        over = super()._note(message, at)
        assert over is None or over in REFUSALS, f"{over}: {message['body']}"
        return over

    def note(self, event, at):
        self.heard.append(event)
