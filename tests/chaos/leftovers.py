"""What nodes must not leave behind, whatever was done to them: secrets in their log, and states that nobody uses."""

import base64
import re
from collections import Counter

import history

# A directory with the state of a group. Source: docs/formats/store.md.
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
