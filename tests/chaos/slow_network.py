"""A slow network under all other faults: the delay and bandwidth between nodes change, and packets are lost.

ANABRANCH_CHAOS_SLOW_NETWORK=1 enables it. The proxy shapes the traffic, and nftables drops packets at its ports.
"""

import contextlib
import itertools
import json
import os
import random
import shutil
import subprocess
import time
from collections.abc import Iterator

from cluster import Cluster
from limited_links import new_namespace

IS_ENABLED = os.environ.get("ANABRANCH_CHAOS_SLOW_NETWORK") == "1"
# These faults set the same properties of the proxy.
REPLACED_FAULTS = "packets late", "connections narrow"
LOSS_PERCENT = 1
# In one direction, including the jitter.
DELAYS_MS = 1, 10, 25, 50, 75
# Per node. The lowest is the supported minimum.
MEGABITS_PER_SECOND = 10, 30, 100
CHANGE_AFTER_SECONDS = 2, 15
# The end of another network fault also clears the shaping, so it is set this often.
STEP_SECONDS = 0.1
# Otherwise a packet on loopback holds up to 64 KiB, and a transfer loses far fewer than it would on Ethernet.
ETHERNET_PACKETS = "mtu", "1500", "gso_max_segs", "1"
# A drop on input is silent. One on output would be reported to the sender's TCP.
RULES = f"""
table inet chaos {{
    set ports {{ type inet_service; }}
    counter seen {{ }}
    counter lost {{ }}
    chain lossy {{
        counter name seen numgen random mod 100 < {LOSS_PERCENT} counter name lost drop
    }}
    chain input {{
        type filter hook input priority 0;
        tcp dport @ports goto lossy
        tcp sport @ports goto lossy
    }}
}}
"""


def _run(*command: str, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, text=True, check=True).stdout


@contextlib.contextmanager
def namespace() -> Iterator[None]:
    """Moves this thread, and the threads and processes that it starts, into a network that has only loopback."""
    assert shutil.which("ip") and shutil.which("nft"), "`ip` or `nft` is missing: install iproute2 and nftables"
    with new_namespace():
        _run("ip", "link", "set", "lo", *ETHERNET_PACKETS, "up")
        _run("nft", "--file", "-", stdin=RULES)
        yield


class SlowNetwork:
    """Degrades the links of a cluster that runs in `namespace`, until `end`."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        members = cluster.running()
        self.proxy = members[0].place.proxy
        assert self.proxy, "the slow network needs the fault proxy: use `cargo xtask chaos --slow-network`"
        self.names = [member.place.name for member in members]
        self.rng = random.Random(f"slow network {seed}")
        self.changes = 0
        self._change()
        ports = ", ".join(member.peer.rsplit(":", 1)[1] for member in members)
        _run("nft", f"add element inet chaos ports {{ {ports} }}")

    def step(self) -> None:
        if time.monotonic() >= self.changes_at:
            self._change()
        for one, other in itertools.permutations(self.names, 2):
            delay = max(self.delays[one], self.delays[other])
            jitter = delay // 5
            # The proxy limits each link by itself, so each gets an equal share of its node's bandwidth.
            rate = min(self.megabits[one], self.megabits[other]) * 1_000_000 // 8 // (len(self.names) - 1)
            self.proxy.tell("set", one, other, f"delay={delay - jitter}", f"jitter={jitter}", f"rate={rate}")

    def _change(self) -> None:
        now = time.monotonic()
        self.delays = {name: self.rng.choice(DELAYS_MS) for name in self.names}
        self.megabits = {name: self.rng.choice(MEGABITS_PER_SECOND) for name in self.names}
        self.changes_at = now + self.rng.uniform(*CHANGE_AFTER_SECONDS)
        self.changes += 1
        links = ", ".join(f"{self.delays[name]} ms and {self.megabits[name]} Mbit/s" for name in self.names)
        print(f"  at {now * 1000:.0f} ms: the nodes' links have {links}", flush=True)

    def end(self) -> list[tuple[str, object]]:
        """Restores the network, and returns the rows of the run's report."""
        self.proxy.heal()
        _run("nft", "flush set inet chaos ports")
        listed = json.loads(_run("nft", "--json", "list counters"))["nftables"]
        packets = {item["counter"]["name"]: item["counter"]["packets"] for item in listed if "counter" in item}
        assert packets["lost"], f"none of {packets['seen']} packets between nodes was lost"
        return [
            ("changes of delay and bandwidth", self.changes),
            ("packets lost between nodes", f"{packets['lost']} of {packets['seen']}"),
        ]
