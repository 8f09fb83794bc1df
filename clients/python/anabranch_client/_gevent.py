"""Under gevent, threads are greenlets of the main thread, so a signal handler can run in any of them."""

import contextlib
import sys
import threading
import traceback
from collections.abc import Iterator

from grpc.experimental.gevent import init_gevent


def _is_patched() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and monkey.is_module_patched("threading")


def switch_grpc() -> None:
    """Otherwise gRPC's first wait would block all greenlets."""
    is_active = getattr(sys.modules.get("grpc._cython.cygrpc"), "g_gevent_activated", False)
    if _is_patched() and not is_active:
        init_gevent()


def cannot_wait_for(thread: threading.Thread) -> bool:
    """Whether the caller runs in the hub, where nothing can wait, or has interrupted `thread` or its calls."""
    hub = sys.modules.get("gevent.hub")
    if hub is not None and isinstance(hub.getcurrent(), hub.Hub):
        return True
    modules = (frame.f_globals.get("__name__") for frame, _ in traceback.walk_stack(None))
    return _is_patched() and (threading.current_thread() is thread or "grpc._channel" in modules)


@contextlib.contextmanager
def exit_in_main_greenlet() -> Iterator[None]:
    """Passes a handler's `sys.exit` or Ctrl-C on, as a plain greenlet does. A thread would end, and swallow it."""
    try:
        yield
    except (SystemExit, KeyboardInterrupt) as request:
        if not _is_patched():
            raise
        sys.modules["gevent"].get_hub().handle_system_error(type(request), request)
