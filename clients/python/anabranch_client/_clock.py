"""The time of leases and retries."""

import random
import time

_BOOT_CLOCK = getattr(time, "CLOCK_BOOTTIME", None)


def now() -> float:
    """Includes a suspension of the machine where possible, because leases and receipts expire meanwhile."""
    return time.monotonic() if _BOOT_CLOCK is None else time.clock_gettime(_BOOT_CLOCK)


def pause(failures: int) -> None:
    time.sleep(min(0.05 * 2 ** min(failures, 5), 1) * random.uniform(0.7, 1))
