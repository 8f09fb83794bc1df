"""Tells a bad path from a slow one. docs/reference/timeouts.md states these timers for all clients.

A path that loses many packets passes keepalive pings, and so does a proxy whose node is frozen.
"""

import math

from ._clock import now

BYTES_PER_SECOND_MIN = 16 << 10
# The pause between health checks, and the time after which one is late.
CHECK_SECONDS = 4
# How long a heartbeat or a result may be overdue.
LATE_SECONDS = 8
# How long a patient wait may be, and for how long after a late one the waits are patient.
PATIENT_SECONDS = 30


class Patience:
    """If the next call is late as well, the link is slow, and leaving again would only repeat the transfer."""

    def __init__(self) -> None:
        self._until = -math.inf

    def excuses(self, since: float, seconds_max: float) -> bool:
        """Notes that the wait which began at `since` is late, and returns whether it may continue."""
        is_patient = since < self._until
        self._until = now() + PATIENT_SECONDS
        return is_patient and now() - since < seconds_max
