"""Sends the buffered records at a normal exit, also in the child processes that skip `atexit`."""

import atexit
import sys
import threading
from typing import Any

from ._client import is_forked
from ._clock import now
from ._errors import log
from ._outbox import Outbox

_INTERRUPTED_SECONDS = 5
_LAST_THREAD = "anabranch-exit"

_outboxes: set[Outbox] = set()


def seconds_to_send(cause: BaseException | None) -> float | None:
    """How long an end with this cause waits for records. Without a limit, the retry time still ends the wait."""
    return _INTERRUPTED_SECONDS if isinstance(cause, KeyboardInterrupt) else None


def is_normal_end(exception: BaseException) -> bool:
    """A note on such an exception would report a failure to no one."""
    return isinstance(exception, GeneratorExit) or (isinstance(exception, SystemExit) and exception.code in (None, 0))


def watch(outbox: Outbox) -> None:
    _outboxes.add(outbox)
    # A child forgets the finalizers of its parent, so this cannot happen at the import.
    if (multiprocessing := sys.modules.get("multiprocessing")) and multiprocessing.parent_process():
        util = sys.modules["multiprocessing.util"]
        if util.is_exiting():
            _send_after_threads()
        else:
            util.Finalize(None, _send_buffers, exitpriority=1)
            util.Finalize(None, _send_after_threads, exitpriority=0)
    if celery_signals := sys.modules.get("celery.signals"):
        celery_signals.worker_process_shutdown.connect(_send_buffers)


def forget(outbox: Outbox) -> None:
    _outboxes.discard(outbox)


def _send_after_threads() -> None:
    """A child of `multiprocessing` waits for its threads only after its finalizers, and they may still put."""

    def running() -> list[threading.Thread]:
        threads = (thread for thread in threading.enumerate() if thread is not threading.main_thread())
        return [thread for thread in threads if thread.is_alive() and not thread.daemon and thread.name != _LAST_THREAD]

    def send() -> None:
        while threads := running():
            threads[0].join()
        _send_buffers()

    if running():
        threading.Thread(target=send, name=_LAST_THREAD, daemon=False).start()


# Registered at the import, so that it runs after the application's handlers. It closes nothing, in case one still follows.
@atexit.register
def _send_buffers(**_: Any) -> None:
    outboxes = [] if is_forked() else list(_outboxes)
    # A child of `multiprocessing` is still handling its exception. An interactive session has survived its last one.
    seconds = seconds_to_send(sys.exception() or (None if hasattr(sys, "ps1") else getattr(sys, "last_value", None)))
    deadline = None if seconds is None else now() + seconds
    try:
        # The second pass sends the records that callbacks have put. A daemon thread could put for ever.
        for _pass in range(2):
            for outbox, end in [(outbox, _hurry(outbox)) for outbox in outboxes]:
                _await_results(outbox, end, deadline)
    finally:
        for outbox in outboxes:
            _log_losses(outbox)


def _hurry(outbox: Outbox) -> int:
    with outbox.changed:
        outbox.hurry()
        return outbox.next_number


def _await_results(outbox: Outbox, end: int, deadline: float | None) -> None:
    with outbox.changed:
        outbox.changed.wait_for(lambda: outbox.settled_below() >= end, None if deadline is None else deadline - now())


def _log_losses(outbox: Outbox) -> None:
    left = len(outbox.pending)
    outbox.log.write()
    if left:
        # Another hook may follow, and must not wait again.
        forget(outbox)
        log.error("%d records have no result at exit: close the producer first", left)
