"""Clients by which `tests/checker` judges progress: each keeps to one hash key, and to no node."""

import clients
import history as histories

HASH_KEYS = 2**128
# Longer than a gateway waits for a leader that is gone, and a fifth of what the checker lets a probe wait.
CALL_SECONDS_MAX = 3


class InTurn(histories.Connections):
    """After a failure the next node is asked, so that a faulty one costs one call."""

    def _open(self):
        if self.kept is None:
            members = list(self.cluster.nodes.values())
            self.nth += 1
            self.kept = clients.Kept(members[self.nth % len(members)].api, CALL_SECONDS_MAX)


class Probe(histories.Writer):
    """Puts single records at the hash key that lies at `share` of all, from 0 up to 1."""

    def __init__(self, history, cluster, stream, number, seed, share):
        super().__init__(history, cluster, stream, number, seed)
        self.connections = InTurn(cluster, self.rng, number)
        self.hash_key = int(share * HASH_KEYS)

    def step(self):
        """One try. Its wait goes on from the first one that failed."""
        self.history.tell(event="probe", client=self.number)
        self.write_at(self.hash_key)

    def _note_stored(self, began, shards):
        """Availability is that of the writers: probes would hide it when all of those wait."""
