"""How many records a call may get. It should end within the lease time, because a handover and a stop wait for it."""

# The handler's speed is unknown at first.
FIRST_RECORDS = 25


class BatchSize:
    def __init__(self, records: int, records_max: int, max_call_time: float) -> None:
        self.records = min(records, records_max)
        self._records_max = records_max
        self._max_call_time = max_call_time
        # The size and seconds of the last call, if it was too long.
        self._overrun: tuple[int, float] | None = None
        # The part of a long call that a smaller batch has not saved.
        self._fixed_seconds = 0.0
        # Whether the current run of long calls had one with several records.
        self._has_tried_several = False

    def learn(self, size: int, seconds: float, lease_time: float, has_lapsed: bool) -> None:
        """`has_lapsed` means that the lease may have ended during the call, so that the batch repeats."""
        overrun = self._overrun
        self._overrun = None
        if has_lapsed:
            self._fixed_seconds = 0
        elif overrun and size <= overrun[0] / 2 and seconds > overrun[1] * 3 / 4:
            self._fixed_seconds = seconds
            self.records = overrun[0]
        fixed = self._fixed_seconds = min(self._fixed_seconds, seconds)

        varying = seconds - fixed
        spare = lease_time if fixed > lease_time else max(lease_time - fixed, lease_time / 4)
        is_full = size == self.records
        # Only a worker that renews during a call can try other sizes without a risk to its lease.
        may_try = self._max_call_time > lease_time
        is_long = varying > (spare / 2 if is_full and may_try else spare)
        if has_lapsed or is_long:
            self._overrun = (size, seconds)
            self._has_tried_several |= size > 1
            # One record cannot show whether the cost is for the record or for the call.
            least = 1 if self._has_tried_several or 2 * seconds > self._max_call_time else 2
            shrunk = int(size * spare / 3 / max(varying, spare / 3))
            self.records = max(min(shrunk, size // 2) if is_long else shrunk, least)
        else:
            self._has_tried_several = False
            if is_full and varying < spare / 2:
                self.records = max(int(size * spare / 2 / max(varying, spare / 4)), size + max(size // 8, may_try))
        self.records = min(self.records, self._records_max)
