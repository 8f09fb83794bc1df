"""How many records a call may get. It should end within the lease time, because a handover waits no longer."""

# The handler's speed is unknown at first.
FIRST_RECORDS = 25


class BatchSize:
    def __init__(self, records: int, records_max: int) -> None:
        self.records = min(records, records_max)
        self._records_max = records_max
        # The size and seconds of the last call, if it was too long.
        self._overrun: tuple[int, float] | None = None
        # The part of a long call that a smaller batch has not saved.
        self._fixed_seconds = 0.0

    def learn(self, size: int, seconds: float, lease_time: float, has_lapsed: bool) -> None:
        """`has_lapsed` means that the lease may have ended during the call, so that the batch repeats."""
        overrun = self._overrun
        self._overrun = None
        if has_lapsed:
            self._fixed_seconds = 0
        elif overrun and size <= overrun[0] / 2 and seconds > overrun[1] * 3 / 4:
            self._fixed_seconds = seconds
            self.records = overrun[0]
        self._fixed_seconds = min(self._fixed_seconds, seconds)

        varying = seconds - self._fixed_seconds
        if has_lapsed or varying > lease_time:
            self._overrun = (size, seconds)
            self.records = max(int(size * lease_time / 3 / max(varying, lease_time / 3)), 1)
        elif size == self.records and varying < lease_time / 2:
            self.records += size if varying < lease_time / 6 else size // 8
        self.records = min(self.records, self._records_max)
