"""Sends the buffered records at a normal exit, also in the child processes that skip `atexit`."""

import atexit
import sys
import threading
from typing import Any

from ._client import is_forked
from ._clock import now
from ._errors import log
from ._outbox import Outbox

_SENDING_SECONDS = 5
_LAST_THREAD = "anabranch-exit"

_outboxes: set[Outbox] = set()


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
    for outbox in outboxes:
        with outbox.changed:
            outbox.hurry()

    deadline = now() + _SENDING_SECONDS
    for outbox in outboxes:
        _await_results(outbox, deadline)


def _await_results(outbox: Outbox, deadline: float) -> None:
    with outbox.changed:
        outbox.changed.wait_for(lambda: not outbox.pending, deadline - now())
        left = len(outbox.pending)
    outbox.log.write()
    if left:
        # Another hook may follow, and must not wait again.
        forget(outbox)
        log.error("%d records have no result at exit: close the producer first", left)
