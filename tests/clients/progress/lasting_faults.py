"""Faults that last from entering to leaving a block. Each yields what `health` must say meanwhile."""

import signal
import subprocess
import time
from contextlib import contextmanager
from dataclasses import dataclass

from named_cluster import PEER_PORT, PLAIN_PORT, TLS_PORT
from network import CLIENTS, PEERS, SMALL_PACKET_BYTES

# Longer than the interval of a worker's heartbeats, and than HAProxy needs to notice a change.
STEER_SECONDS = 4
LOST_PERCENTS = [20, 35]
SLOW_SYNC_MS = 1_500
LOOKUP_SECONDS = 4
FAULTS = {}


@dataclass
class Health:
    # `None` accepts both results.
    exit_code: int | None
    # A regular expression, in which VICTIM stands for the faulty node's id.
    report: str = ""


DOWN = Health(1, r"nodes? VICTIM\b")


def _fault(function):
    FAULTS[function.__name__] = contextmanager(function)


def steer_clients(site, victim):
    """Rejects the clients at all other nodes for a moment, so that a fault of `victim` meets their connections."""
    others = [node for node in site.numbers if node != victim]
    for node in others:
        site.set_rules(node, [f"tcp dport {{ {PLAIN_PORT}, {TLS_PORT} }} reject with tcp reset"])
    time.sleep(STEER_SECONDS)
    for node in others:
        site.set_rules(node)
    time.sleep(STEER_SECONDS)


@contextmanager
def _filtered(site, nodes, inbound=(), outbound=()):
    for node in nodes:
        site.set_rules(node, inbound, outbound)
    try:
        yield
    finally:
        for node in nodes:
            site.set_rules(node)


@contextmanager
def _killed(site, nodes):
    for node in nodes:
        site.members[node].kill()
    try:
        yield
    finally:
        site.cluster.start_all()


@contextmanager
def _frozen(site, nodes):
    for node in nodes:
        site.members[node].signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for node in nodes:
            site.members[node].signal(signal.SIGCONT)


def _cut(site, nodes, link=PEERS):
    # A sender learns of a drop in its own output chain, so packets vanish only where they arrive.
    return _filtered(site, nodes, [f"iifname {link} ip protocol tcp drop"])


@_fault
def killed(site, victim, _rng):
    with _killed(site, [victim]):
        yield DOWN


@_fault
def frozen(site, victim, _rng):
    with _frozen(site, [victim]):
        yield DOWN


@_fault
def cut_from_peers(site, victim, _rng):
    site.network.cut(victim, "both ways")
    try:
        yield DOWN
    finally:
        site.network.heal(victim)


@_fault
def cut_from_clients(site, victim, _rng):
    with _cut(site, [victim], CLIENTS):
        yield Health(0)


@_fault
def deaf_one_way(site, victim, rng):
    """It hears no peer, or no peer hears it."""
    site.network.cut(victim, rng.choice(["to it", "from it"]))
    try:
        yield DOWN
    finally:
        site.network.heal(victim)


@_fault
def accepts_no_peer(site, victim, _rng):
    """A firewall passes only the peer connections that it opens."""
    with _filtered(site, [victim], [f"tcp dport {PEER_PORT} drop"]):
        yield DOWN


@_fault
def connects_to_no_peer(site, victim, _rng):
    with _filtered(site, [victim], [f"tcp sport {PEER_PORT} drop"]):
        yield DOWN


@contextmanager
def _bad_link(site, victim, condition):
    """Both links of the node drop the packets that meet `condition`, in both directions."""
    own = ", ".join(site.network.address(link, victim) for link in (CLIENTS, PEERS))
    others = [place for place in site.network.places if place != victim]
    with (
        _filtered(site, [victim], [f"{condition} drop"]),
        _filtered(site, others, [f"ip saddr {{ {own} }} {condition} drop"]),
    ):
        yield


@_fault
def wrong_mtu(site, victim, _rng):
    with _bad_link(site, victim, f"meta length gt {SMALL_PACKET_BYTES}"):
        yield DOWN


@_fault
def packet_loss(site, victim, rng):
    percent = rng.choice(LOST_PERCENTS)
    print(f"{percent} % of the packets are lost")
    with _bad_link(site, victim, f"numgen random mod 100 < {percent}"):
        # The node may still serve.
        yield Health(None, DOWN.report)


@_fault
def slow_disk(site, victim, _rng):
    syncs = site.members[victim].place.syncs
    syncs.take(SLOW_SYNC_MS)
    try:
        yield Health(0, r"warning: the disk of node VICTIM\b")
    finally:
        syncs.heal()


@_fault
def stalled_disk(site, victim, _rng):
    folder = site.members[victim].place.disk.folder
    subprocess.run(["fsfreeze", "--freeze", folder], check=True)
    try:
        yield DOWN
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", folder], check=True)


@_fault
def full_disk(site, victim, _rng):
    disk = site.members[victim].place.disk
    disk.fill()
    try:
        yield DOWN
    finally:
        disk.make_room()


@_fault
def slow_dns(site, victim, rng):
    site.names.delay_seconds = LOOKUP_SECONDS
    try:
        # Only a new connection needs a lookup.
        steer_clients(site, rng.choice([node for node in site.numbers if node != victim]))
        yield Health(0)
    finally:
        site.names.delay_seconds = 0


@_fault
def no_dns_for_nodes(site, _victim, _rng):
    with _filtered(site, site.numbers, ["udp sport 53 drop"]):
        yield Health(0)


@_fault
def lost_majority(site, victim, rng):
    others = [node for node in site.numbers if node != victim]
    lost = [victim, *rng.sample(others, len(site.numbers) // 2)]
    lose = rng.choice([_killed, _frozen, _cut])
    print(f"nodes {lost} are {lose.__name__.lstrip('_')}")
    with lose(site, lost):
        yield Health(1)
