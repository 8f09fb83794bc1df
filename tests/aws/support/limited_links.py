"""A private network in which each node has one link of limited bandwidth to all other nodes.

Each node gets a network namespace with two interfaces. The kernel limits the one for peers in both directions, which
costs far less CPU than the fault proxy. The one for clients has no limit. This needs root, iproute2 and util-linux.
"""

import contextlib
import ctypes
import os
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

CLONE_NEWNET = 0x40000000
OWN_NAMESPACE = "/proc/thread-self/ns/net"
SUBNETS = {"peers": "10.0.1", "clients": "10.0.2"}
# The burst holds the largest packet of segmentation offload.
QUEUE = "burst 128kb latency 100ms"


def _system_call(name: str, *arguments: int) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        reason = os.strerror(ctypes.get_errno())
        raise OSError(f"{name} of a network namespace failed: {reason}. Run this as root")


@contextlib.contextmanager
def new_namespace() -> Iterator[None]:
    """Moves this thread, and the threads and processes that it starts, into an empty network."""
    with open(OWN_NAMESPACE, "rb") as original:
        _system_call("unshare", CLONE_NEWNET)
        try:
            yield
        finally:
            _system_call("setns", original.fileno(), CLONE_NEWNET)


def _run(command: str) -> None:
    subprocess.run(command.split(), check=True)


@dataclass(frozen=True)
class Host:
    number: int
    # The prefix of a command that runs on this host.
    enter: str

    def address(self, network: str) -> str:
        return f"{SUBNETS[network]}.{self.number}"

    def link_bytes(self) -> tuple[int, int]:
        """The bytes that it has sent to its peers, and received from them."""
        lines = Path("/proc/thread-self/net/dev").read_text().splitlines()
        fields = next(line.split() for line in lines if line.split()[0] == f"peers{self.number}:")
        return int(fields[1]), int(fields[9])


@contextlib.contextmanager
def hosts(count: int, megabits: int) -> Iterator[list[Host]]:
    """Creates the hosts. Only this thread, and the threads and processes that it starts, can reach them."""
    missing = [program for program in ("ip", "tc", "nsenter") if not shutil.which(program)]
    assert not missing, f"{missing} not found: install iproute2 and util-linux"
    with new_namespace(), contextlib.ExitStack() as files:
        for network in SUBNETS:
            _run(f"ip link add name {network} up type bridge")
        _run(f"ip address add {SUBNETS['clients']}.254/24 dev clients")
        created = []
        for number in range(1, count + 1):
            with new_namespace():
                namespace = files.enter_context(open(OWN_NAMESPACE, "rb"))
            created.append(_connect(number, f"/proc/{os.getpid()}/fd/{namespace.fileno()}", megabits))
        yield created


def _connect(number: int, namespace: str, megabits: int) -> Host:
    host = Host(number, f"nsenter --net={namespace}")
    _run(f"{host.enter} ip link set dev lo up")
    for network in SUBNETS:
        _run(f"ip link add name {network}{number} up master {network} type veth peer name {network} netns {namespace}")
        _run(f"{host.enter} ip address add {host.address(network)}/24 dev {network}")
        _run(f"{host.enter} ip link set dev {network} up")
    _run(f"{host.enter} tc qdisc add dev peers root tbf rate {megabits}mbit {QUEUE}")
    _run(f"tc qdisc add dev peers{number} root tbf rate {megabits}mbit {QUEUE}")
    return host
