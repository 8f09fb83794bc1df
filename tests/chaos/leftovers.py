"""What nodes must not leave behind, whatever was done to them: secrets in their log, states that nobody uses, and
what they hold of the machine."""

import base64
import contextlib
import re
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import history
import node

# A directory with the state of a group. Source: docs/internals/formats/storage.md#the-store.
STATE = re.compile(r"(?P<group>\d{5,})(\.\d+)?")
# So much of a record is not in a log by chance; a multiple of three, so that base64 does not pad it.
RECORD_PART = history.FILLER * 24


def secrets_in(log, key_file):
    """The numbers of the lines of `log` that have a master key of `key_file`, or data of a record."""
    keys = [base64.b64decode(line.split()[3]) for line in key_file.read_text().splitlines() if line.startswith("key ")]
    assert keys, f"{key_file} has no key to look for"
    forms = [form for secret in [*keys, RECORD_PART] for form in _forms(secret)]
    with log.open("rb") as lines:
        return [number for number, line in enumerate(lines, 1) if any(form in line for form in forms)]


def _forms(secret):
    """As it is, in base64, in hex, and as Rust prints a slice."""
    return secret, base64.b64encode(secret), secret.hex().encode(), ", ".join(map(str, secret)).encode()


def stray_states(data, groups):
    """By group, how many states the directory `data` has too many or too few: one for each of `groups` is right."""
    found = (STATE.fullmatch(path.name) for path in (data / "groups").iterdir())
    states = Counter(int(state["group"]) for state in found if state)
    states.subtract(groups)
    return {group: count for group, count in states.items() if count}


@dataclass(frozen=True)
class Held:
    """What a process holds. `descriptors` are all but those of its data's files, which grow with the data."""

    descriptors: int
    resident_bytes: int

    def __str__(self):
        return f"{self.descriptors} descriptors and {self.resident_bytes >> 20} MiB"


def held(pid, data):
    """What the process holds whose data is in the directory `data`. Source: proc(5)."""
    descriptors = 0
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        # It may have been closed since the listing.
        with contextlib.suppress(FileNotFoundError):
            target = descriptor.readlink()
            descriptors += not target.is_relative_to(data.resolve()) or target.name.endswith(" (deleted)")
    return Held(descriptors, node.resident_bytes(pid))
