"""Samples the resources that the soak's processes hold, and decides whether they have levelled off."""

import contextlib
import os
import statistics
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import footprint
import node
from deployment import MEMORY_LIMIT_BYTES, Backups, Deployment, Endpoint

# By then, records have expired for 20 minutes, and the first closed shards are gone.
STEADY_FROM_MINUTE = 80
# Two periods of the local retention, with which the stores rise and fall.
WINDOW_MINUTES = 20
# In two hours, a figure that rises at a constant rate gains 22 % from one window to the next.
GROWTH_MAX = 0.1
# In MiB or descriptors.
SLACK = 8
# The hourly backup keeps its expired records for an hour, so the location rises and falls too slowly for the windows.
HOURLY = "backups"
RETENTION_MINUTES = 60
ESTABLISHED = "01"

# The minute and the value of each sample, by the figure's name.
Samples = dict[str, list[tuple[float, float]]]


class Levels:
    """A restart hides a leak. So memory and descriptors count only for the first node, which the kills spare."""

    def __init__(self, deployment: Deployment, backups: Backups, file: Path) -> None:
        self.deployment = deployment
        self.backups = backups
        self.file = file
        self.samples: Samples = defaultdict(list)
        self.peak_bytes = 0

    def check_peaks(self) -> None:
        for member in self.deployment.members:
            peak = footprint.process_figure(member, "status", "VmHWM") << 10
            assert peak <= MEMORY_LIMIT_BYTES, f"node {member.id} has used {peak >> 20} MiB"
            self.peak_bytes = max(self.peak_bytes, peak)

    def sample(self, minute: float) -> dict[str, float]:
        """All nodes must run."""
        self.check_peaks()
        figures = dict(self._figures())
        with self.file.open("a") as file:
            if not self.samples:
                print("minute", *figures, sep=",", file=file)
            print(f"{minute:.2f}", *(f"{value:.0f}" for value in figures.values()), sep=",", file=file)
        for name, value in figures.items():
            self.samples[name].append((minute, value))
        return figures

    def _figures(self) -> Iterator[tuple[str, float]]:
        spared = self.deployment.endpoints.nodes[0]
        backup = self.backups.process.pid
        yield "node memory", node.resident_bytes(spared.process.pid) / 2**20
        yield "node descriptors", _descriptors(spared.process.pid) - _client_connections(spared)
        yield "backup memory", node.resident_bytes(backup) / 2**20
        yield "backup descriptors", _descriptors(backup)
        for member in self.deployment.members:
            log = _disk_mib(member.data / "log")
            yield f"log of {member.data.name}", log
            yield f"stores of {member.data.name}", _disk_mib(member.data) - log
        yield "tier", _disk_mib(self.deployment.tier)
        yield HOURLY, _disk_mib(self.backups.location)


def windows(samples: Samples, minutes: float) -> dict[str, tuple[float, float]]:
    """The mean of each figure in the two halves of the steady part, or of the whole run if that is too short."""
    start = STEADY_FROM_MINUTE if has_steady_part(minutes) else 0
    middle = (start + minutes) / 2
    return {
        name: (
            statistics.fmean(value for minute, value in own if start <= minute < middle),
            statistics.fmean(value for minute, value in own if middle <= minute),
        )
        for name, own in samples.items()
    }


def has_steady_part(minutes: float) -> bool:
    return minutes >= STEADY_FROM_MINUTE + 2 * WINDOW_MINUTES


def growing(samples: Samples, minutes: float) -> list[str]:
    pairs = windows(samples, minutes)
    if HOURLY in samples:
        pairs[HOURLY] = _full_and_pruned(samples[HOURLY], minutes)
    return [name for name, (early, late) in pairs.items() if late > early * (1 + GROWTH_MAX) + SLACK]


def _full_and_pruned(own: list[tuple[float, float]], minutes: float) -> tuple[float, float]:
    """The size of one retention period, and the lowest size in the last hour of the steady part."""
    full = max(value for minute, value in own if minute <= RETENTION_MINUTES)
    return full, min(value for minute, value in own if minute >= max(STEADY_FROM_MINUTE, minutes - 60))


def _descriptors(pid: int) -> int:
    return len(os.listdir(f"/proc/{pid}/fd"))


def _client_connections(endpoint: Endpoint) -> int:
    """Clients move between the nodes. This counts their own ends, so a socket that a node leaks is not subtracted."""
    port = f":{urlsplit(endpoint.api).port:04X}"
    rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
    return sum(remote.endswith(port) and state == ESTABLISHED for _, _, remote, state, *_ in rows)


def _disk_mib(directory: Path) -> float:
    """Hard links count once."""
    blocks = {}
    for path in footprint.sizes(directory):
        with contextlib.suppress(FileNotFoundError):
            status = path.stat()
            blocks[status.st_ino] = status.st_blocks
    return sum(blocks.values()) * 512 / 2**20
