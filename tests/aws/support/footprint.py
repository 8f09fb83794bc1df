"""Measures the resources that a running node holds."""

import contextlib
import os
import re
import signal
import sys
from collections import Counter
from pathlib import Path

import programs
from cluster import Member

# The deduplication tables fill up to limits of their own, which a light load does not reach in months.
DEDUPLICATION_ROW = re.compile(r"\d+ b.(Cr|Sq)")


def process_figure(member: Member, file: str, name: str) -> int:
    """A number from a file of proc(5)."""
    return int(re.findall(rf"{name}:\s+(\d+)", Path(f"/proc/{member.pid}/{file}").read_text())[0])


def sizes(directory: Path) -> dict[Path, int]:
    """The size of each file below a directory that may be changing. Folders have size 0."""
    found = {}
    for parent, _, files in os.walk(directory):
        found[Path(parent)] = 0
        for path in (Path(parent, name) for name in files):
            with contextlib.suppress(FileNotFoundError):
                found[path] = path.stat().st_size
    return found


def of_node(member: Member) -> Counter[str]:
    stores = sizes(member.data / "groups")
    # RocksDB replaces a MANIFEST only after thousands of flushes, which is more than a test causes.
    others = (path for path in stores if path.suffix != ".sst" and not path.name.startswith("MANIFEST"))
    figures = {
        "files": len(sizes(member.data)),
        "descriptors": len(list(Path(f"/proc/{member.pid}/fd").iterdir())),
        "KiB of SST files": sum(size for path, size in stores.items() if path.suffix == ".sst") >> 10,
        "KiB of other store files": sum(stores[path] for path in others) >> 10,
    }
    return Counter(figures) + _rows(member)


def _rows(member: Member) -> Counter[str]:
    """Counts the flushed rows of all replicas. The node is paused, so that no compaction deletes a file meanwhile."""
    command = [sys.executable, Path(__file__).with_name("store_rows.py"), programs.rocksdb_library()]
    member.signal(signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, member.pid, os.WSTOPPED)
        stores = [path.parent for path in member.data.glob("groups/*/CURRENT")]
        rows = programs.run(*command, *stores).stdout.splitlines()
    finally:
        member.signal(signal.SIGCONT)
    rows = [row for row in rows if not DEDUPLICATION_ROW.match(row)]
    return Counter("rows of the catalog" if row.startswith("0 ") else "rows of the other groups" for row in rows)
