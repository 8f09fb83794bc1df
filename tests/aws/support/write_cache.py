"""A disk with a volatile write cache.

A plain `Disk` keeps direct writes even without a sync, and the log uses direct writes. Here, the disk's image lies on a
second disk, whose page cache holds every write until the first disk is flushed.
"""

import contextlib
import ctypes
import os
import random
import subprocess
from collections.abc import Iterator
from pathlib import Path

from cluster import wait_until
from disks import MIB, Disk

DISK_MIB = 2 << 10
BLOCK_BYTES = 4096
STRIPE_BLOCKS = 64
# Waits for earlier writes, writes, and waits again. Source: sync_file_range(2).
WRITE_AND_WAIT = 7


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


class CachedDisk(Disk):
    def __init__(self, medium: Disk) -> None:
        # Unmounting removes the mount point, which would fail on a medium without power.
        super().__init__(medium.folder.with_name("cached"), DISK_MIB)
        self.image = medium.folder / "image"
        self.medium = medium

    def _unmount(self) -> None:
        super()._unmount()
        # The kernel detaches a loop device only after its last user has closed it.
        images = ["losetup", "--list", "--output", "BACK-FILE"]
        wait_until(lambda: bytes(self.image) not in subprocess.check_output(images), "the loop device to detach")

    def write_back_some(self, rng: random.Random) -> None:
        """Makes random parts of the cache durable, which tears and reorders the unsynced writes."""
        write_back = ctypes.CDLL(None).sync_file_range
        write_back.argtypes = [ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint]
        with self.image.open("rb") as image:
            for stripe in range(0, DISK_MIB * MIB, STRIPE_BLOCKS * BLOCK_BYTES):
                start, end = sorted(block * BLOCK_BYTES for block in rng.sample(range(STRIPE_BLOCKS + 1), 2))
                assert write_back(image.fileno(), stripe + start, end - start, WRITE_AND_WAIT) == 0
        # Newly allocated blocks of the image count only once the medium's journal is committed.
        _sync(self.medium.folder)

    def cycle_power(self) -> None:
        """Discards the cache, and mounts what is left. No file may be open."""
        self.medium.cut_power()
        self._unmount()
        self.medium.repair()
        self._mount()


@contextlib.contextmanager
def cached_disk(folder: Path) -> Iterator[CachedDisk]:
    with Disk(folder, 2 * DISK_MIB) as medium, CachedDisk(medium) as disk:
        _sync(disk.image)
        yield disk
