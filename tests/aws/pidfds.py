"""Linux's process descriptors. conda-forge's Python lacks `os.pidfd_open` and `signal.pidfd_send_signal`."""

import ctypes
import os

# They are the same on x86-64 and arm64.
_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_PIDFD_OPEN = 434
_LIBC = ctypes.CDLL(None, use_errno=True)


def open_process(pid):
    return _call(_SYS_PIDFD_OPEN, pid, 0)


def send_signal(descriptor, number):
    _call(_SYS_PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)


def _call(*arguments):
    result = _LIBC.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
