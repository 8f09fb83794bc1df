"""Sends the buffered records at a normal exit, also in the child processes that skip `atexit`."""

import atexit
import functools
import sys
from typing import Any

from ._client import is_forked
from ._clock import now
from ._errors import log
from ._outbox import Outbox

_INTERRUPTED_SECONDS = 5
# The ids of `sys.monitoring` that Python has not assigned to a kind of tool.
_TOOL_IDS = (3, 4)

_outboxes: set[Outbox] = set()
# The exception that has ended this child of `multiprocessing`.
_child_failure: BaseException | None = None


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
        sys.modules["multiprocessing.util"].Finalize(None, _send_buffers, exitpriority=1)
        _watch_child_failure()
    if celery_signals := sys.modules.get("celery.signals"):
        celery_signals.worker_process_shutdown.connect(_send_buffers)


def forget(outbox: Outbox) -> None:
    _outboxes.discard(outbox)


@functools.cache
def _watch_child_failure() -> None:
    """`multiprocessing` discards a child's exception before its finalizers. The event slows no other function."""

    def remember(_code: object, _offset: int, exception: BaseException) -> None:
        global _child_failure
        _child_failure = exception

    monitoring = sys.monitoring
    run = getattr(sys.modules["multiprocessing"].current_process().run, "__code__", None)
    tool = next((tool for tool in _TOOL_IDS if monitoring.get_tool(tool) is None), None)
    if run and tool:
        monitoring.use_tool_id(tool, "anabranch_client")
        monitoring.register_callback(tool, monitoring.events.PY_UNWIND, remember)
        monitoring.set_local_events(tool, run, monitoring.events.PY_UNWIND)


# Registered at the import, so that it runs after the application's handlers. It closes nothing, in case one still follows.
@atexit.register
def _send_buffers(**_: Any) -> None:
    outboxes = [] if is_forked() else list(_outboxes)
    # An interactive session has survived its last exception.
    unhandled = None if hasattr(sys, "ps1") else getattr(sys, "last_exc", None)
    seconds = seconds_to_send(sys.exception() or _child_failure or unhandled)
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
        return outbox.newest.end


def _await_results(outbox: Outbox, end: int, deadline: float | None) -> None:
    with outbox.changed:
        outbox.changed.wait_for(lambda: outbox.settled_below() >= end, None if deadline is None else deadline - now())


def _log_losses(outbox: Outbox) -> None:
    left = outbox.count_missing()
    outbox.log.write()
    if left:
        # Another hook may follow, and must not wait again.
        forget(outbox)
        log.error("%d records have no result at exit: close the producer first", left)
