"""The time of leases and retries."""

import functools
import random
import time
from collections.abc import Callable

_BOOT_CLOCK = getattr(time, "CLOCK_BOOTTIME", None)

# It includes a suspension of the machine where possible, because leases and receipts expire meanwhile.
now: Callable[[], float] = time.monotonic if _BOOT_CLOCK is None else functools.partial(time.clock_gettime, _BOOT_CLOCK)


def pause(failures: int) -> None:
    time.sleep(min(0.05 * 2 ** min(failures, 5), 1) * random.uniform(0.7, 1))
