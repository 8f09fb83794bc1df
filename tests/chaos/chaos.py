"""Which things are done to nodes in chaos, and when: one event after the other, now and then one while another
fault lasts. `events.py` does them.

ANABRANCH_CHAOS_SECONDS sets how long, ANABRANCH_SEED what happens, ANABRANCH_CHAOS_PAUSE_MAX how long a node stands still
at the most, in seconds.
"""

import os
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import places
from events import Events

SECONDS = float(os.environ.get("ANABRANCH_CHAOS_SECONDS", "180"))
SECONDS_WITH_SPLITS = float(os.environ.get("ANABRANCH_CHAOS_SECONDS", "60"))
PAUSE_MAX_SECONDS = float(os.environ.get("ANABRANCH_CHAOS_PAUSE_MAX", "8"))
SEED = int(os.environ.get("ANABRANCH_SEED", random.SystemRandom().randrange(2**32)))
# Between two events, in seconds.
CALM_SECONDS_MAX = 3
# How often an event happens while another fault lasts.
OVERLAP = 0.3
# For so long an event counts as two with the one before, so that what each costs a client does not add up.
BEGINS_SECONDS = 0.5
# How long a fault lasts, in seconds.
FAULT_SECONDS = 0.5, 8


@dataclass(frozen=True)
class Kind:
    """An event. `often` of a hundred or so; `needs` is what the machine has to have for it (`places.py`)."""

    name: str
    often: int
    needs: str | None = None
    # Whether it concerns one node, so that the others are to serve.
    single: bool = True
    # Whether it may happen while another fault lasts.
    beside: bool = True

    @property
    def kills(self):
        """Whether a process may end by it."""
        return self not in FAULTS + PAUSES


PAUSES = [Kind("node stopped", 4), Kind("leader stopped", 10)]
# What happens, and then it is over.
EVENTS = [
    Kind("one killed", 8),
    Kind("leader killed", 14),
    Kind("majority killed", 8, single=False),
    Kind("all killed", 9, single=False),
    Kind("killed again and again", 5),
    *PAUSES,
    Kind("restarted in turn", 2, beside=False),
    Kind("disk lost", 8, beside=False),
    Kind("power cut", 10, places.DISKS),
    Kind("power cut of all", 5, places.DISKS, single=False),
    Kind("disk full", 4, places.DISKS),
    Kind("syncs failed", 4, places.DISKS),
    Kind("one sync failed", 4, places.SYNCS),
]
# What lasts for a while, alone or while one of the above happens.
FAULTS = [
    Kind("disk slow", 4, places.SYNCS),
    Kind("disks slow", 4, places.SYNCS, single=False),
    Kind("cut off", 3, places.PROXY),
    Kind("cut off one way", 3, places.PROXY),
    Kind("two of three apart", 3, places.PROXY, single=False),
    Kind("cut off and on", 3, places.PROXY),
    Kind("packets late", 3, places.PROXY, single=False),
    Kind("connections narrow", 2, places.PROXY, single=False),
    Kind("connections stalled", 2, places.PROXY),
    Kind("connections reset", 2, places.PROXY, single=False),
]
KINDS = EVENTS + FAULTS


@dataclass
class Span:
    """From an event to the next one: `single` where it concerns one node alone. `leader_of` is the group whose leader
    it has killed at `killed_at`, with nothing else going on."""

    began: float
    single: bool
    told: str = ""
    leader_of: int | None = None
    killed_at: float | None = None


class Chaos:
    """What is done to the cluster, as `SEED` says. Each kind comes as often as it is to before any comes again."""

    def __init__(self, cluster, groups, lacking, kinds=KINDS):
        self.rng = random.Random(SEED)
        self.events = Events(cluster, self.rng, groups, PAUSE_MAX_SECONDS)
        self.kinds = [kind for kind in kinds if kind.needs not in lacking]
        self.faults = [kind for kind in FAULTS if kind in self.kinds]
        self.deck = []
        self.done = Counter()
        self.overlaps = 0
        self.spans = []
        self.lacks_a_copy = False

    def majority_is_well(self):
        """Whether what is done now concerns one node at the most."""
        if not self.spans:
            return True
        span = self.spans[-1]
        return span.single and time.monotonic() > span.began + BEGINS_SECONDS

    def run(self, seconds, clients, stop):
        """Does harm for so long, or until one of `clients`, futures to which more may be added, has failed; then
        tells them to `stop`, and waits for them. When the harm began and ended."""
        try:
            began = time.monotonic()
            while time.monotonic() < began + seconds and not any(each.done() and each.exception() for each in clients):
                self._step()
                # Perhaps not long enough for the cluster to recover.
                time.sleep(self.rng.uniform(0, CALM_SECONDS_MAX))
            ended = time.monotonic()
        finally:
            stop.set()
        for client in clients:
            client.result()
        return began, ended

    def rows(self):
        """What was done, and how often."""
        totals = [("events", sum(self.done.values())), ("of them while another fault lasted", self.overlaps)]
        return [*self.done.most_common(), *totals, *self.events.counts.items()]

    def _step(self):
        """One event, from which the cluster has not recovered when this returns."""
        if not self.deck:
            self.deck = [kind for kind in self.kinds for _ in range(kind.often)]
            self.rng.shuffle(self.deck)
        kind = self.deck.pop()
        # What has just taken the place of a lost disk may have no data yet: then two nodes are concerned.
        self.lacks_a_copy = self.lacks_a_copy and bool(self.events.cluster.unsettled())
        span = Span(time.monotonic(), kind.single and not self.lacks_a_copy)
        self.lacks_a_copy |= kind.name == "disk lost"
        self.spans.append(span)
        self.done[kind.name] += 1
        if kind in self.faults:
            told = f"{kind.name}, {self._last(kind)}"
        elif kind.beside and self.faults and self.rng.random() < OVERLAP:
            beside = self.rng.choices(self.faults, [fault.often for fault in self.faults])[0]
            self.done[beside.name] += 1
            self.overlaps += 1
            # Two nodes may be concerned.
            span.single = False
            told = self._last(beside, kind)
        else:
            told = f"{kind.name}, {self._act(kind)}"
            if kind.name == "leader killed":
                span.leader_of, span.killed_at = self.events.killed_leader
        span.told = told
        print(f"  at {span.began * 1000:.0f} ms: {told}; {time.monotonic() - span.began:.1f} s", flush=True)
        self.events.check_none_has_ended()

    def _act(self, kind):
        """Does it; what was done."""
        return getattr(self.events, kind.name.replace(" ", "_"))()

    def _last(self, kind, meanwhile=None):
        """Lets a fault last for a while, or as long as what happens meanwhile, whatever is shorter: what happens may
        have to wait for its end."""
        fault = self._act(kind)
        spans = [self.rng.uniform(*FAULT_SECONDS)] if fault.spans is None else fault.spans
        over = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            lasting = pool.submit(_last, fault, spans, over)
            try:
                if meanwhile is None:
                    return f"{fault.told} for {sum(spans):.1f} s"
                told = f"{meanwhile.name}, {self._act(meanwhile)}"
                return f"{told}, while {kind.name}, {fault.told} for {sum(spans):.1f} s at the most"
            finally:
                if meanwhile is not None:
                    over.set()
                lasting.result()


def _last(fault, spans, over):
    """The fault is there, not there, there and so on for `spans` of seconds, until it is `over`."""
    try:
        for nth, seconds in enumerate(spans):
            (fault.undo if nth % 2 else fault.begin)()
            if over.wait(seconds):
                return
    finally:
        fault.undo()
