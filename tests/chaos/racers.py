"""Clients that ask the same of the catalog at once, each through another node: `tests/checker` judges whether one
order of their calls explains all answers."""

import contextlib
import http.client
import random
from concurrent.futures import ThreadPoolExecutor

import chaos
import clients
import history as histories

RACERS = 2
# Longer than a node stands still and then works on a call: none is at work on one that its client has given up.
CALL_SECONDS_MAX = chaos.PAUSE_MAX_SECONDS + 60
# With so many calls of unknown outcome a name is given up: the checker takes eight that are open.
UNKNOWN_MAX = 4
NOT_FOUND = "ResourceNotFoundException"
# By operation: the call, its members beside the name, and what its errors tell.
CALLS = {
    "create": ("CreateStream", {"ShardCount": 1}, {"ResourceInUseException": "exists"}),
    "split": (
        "SplitShard",
        {"ShardToSplit": "shardId-000000000000", "NewStartingHashKey": str(2**127)},
        {NOT_FOUND: "not_found", "ResourceInUseException": "refused", "InvalidArgumentException": "refused"},
    ),
    "delete": ("DeleteStream", {}, {NOT_FOUND: "not_found"}),
}


class Racers:
    """Create, split and delete streams, one name after the other. `won` counts the races in which a call was done.

    A creation also races a deletion. Neither may be applied twice if a response between nodes is lost (I12).
    """

    def __init__(self, history, cluster, seed):
        self.history, self.cluster = history, cluster
        self.rng = random.Random(f"racers {seed}")
        self.won = dict.fromkeys(CALLS, 0)
        self.name, self.unknown = 1, 0
        self.is_new, self.has_failed = False, False

    def step(self):
        """One race, whose calls may fail."""
        # Another thread adds and removes nodes.
        members = list(self.cluster.nodes.values())
        apis = [member.api for member in self.rng.sample(members, RACERS)]
        # A call of unknown outcome may explain a stream that is lost, so that few are made in vain.
        if self.has_failed and not all(map(_reaches_catalog, apis)):
            return
        # A new stream alone is split: a split that is given up leaves its shard to be split again.
        first = "split" if self.is_new else "create"
        operations = self.rng.choice([[first] * RACERS, ["delete"] * RACERS, ["create", "delete"]])
        with ThreadPoolExecutor(RACERS) as pool:
            verdicts = list(pool.map(lambda api, operation: self._call(api, operation, self.name), apis, operations))
        done = {operation for operation, verdict in zip(operations, verdicts) if verdict == "done"}
        for operation in done:
            self.won[operation] += 1
        self.is_new, self.has_failed = "create" in done and "delete" not in operations, "unknown" in verdicts
        self.unknown += verdicts.count("unknown")
        if self.unknown >= UNKNOWN_MAX:
            self.name, self.unknown, self.is_new = self.name + 1, 0, False

    def delete_all(self):
        """Tells of every name whether it has a stream in the end, which a calm cluster has to know."""
        for name in range(1, self.name + 1):
            verdict = self._call(self.rng.choice(self.cluster.apis()), "delete", name)
            assert verdict in ("done", "not_found"), f"raced-{name} cannot be deleted: {verdict}"

    def _call(self, api, operation, name):
        op, stream = self.history.next_op(), f"raced-{name}"
        self.history.tell(event="call", op=op, stream=stream, operation=operation)
        called, members, errors = CALLS[operation]
        verdict = _verdict(api, called, {"StreamName": stream, **members}, errors)
        self.history.tell(event="answered", op=op, verdict=verdict)
        return verdict


def _reaches_catalog(api):
    """A node asks the catalog's leader before it says that there is no such stream."""
    return _verdict(api, "DescribeStreamSummary", {"StreamName": "none"}, {NOT_FOUND: "not_found"}) == "not_found"


def _verdict(api, called, request, errors):
    """How one call ends. It has a connection of its own, so that it is certainly not sent to a node that is down."""
    with contextlib.closing(clients.Kept(api, CALL_SECONDS_MAX)) as connection:
        try:
            answer = connection.call(called, request)
        except ConnectionRefusedError:
            return "refused"
        except (OSError, http.client.HTTPException):
            return "unknown"
    if answer.status >= 500:
        return "unknown"
    if answer.status == 200:
        return "done"
    code, message = answer.error()
    assert code in errors or code == histories.TOO_SLOW, (code, message)
    return errors.get(code, "refused")
