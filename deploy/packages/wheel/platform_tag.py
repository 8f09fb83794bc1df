"""Derives a wheel's platform tag from what its binary needs of the system (PEP 600)."""

import os
import platform
import re
import subprocess
import sys
from pathlib import Path

Version = tuple[int, ...]

# The parts of the C and C++ runtimes, which every manylinux system has.
SYSTEM_LIBRARY = re.compile(r"(lib(c|dl|gcc_s|m|pthread|rt|stdc\+\+|util)|ld-linux-[\w-]+)\.so\.\d")
# For each glibc, the newest symbols of libstdc++ and libgcc that all distributions with it have, on x86-64 and arm64.
# Source: the policies of auditwheel 6.8.
RUNTIMES: dict[Version, dict[str, Version]] = {
    (2, 17): {"GLIBCXX": (3, 4, 19), "CXXABI": (1, 3, 7), "GCC": (4, 7, 0)},
    (2, 24): {"GLIBCXX": (3, 4, 22), "CXXABI": (1, 3, 10), "GCC": (4, 7, 0)},
    (2, 27): {"GLIBCXX": (3, 4, 24), "CXXABI": (1, 3, 11), "GCC": (7, 0, 0)},
    (2, 31): {"GLIBCXX": (3, 4, 28), "CXXABI": (1, 3, 12), "GCC": (7, 0, 0)},
    (2, 34): {"GLIBCXX": (3, 4, 29), "CXXABI": (1, 3, 13), "GCC": (7, 0, 0)},
    (2, 35): {"GLIBCXX": (3, 4, 30), "CXXABI": (1, 3, 13), "GCC": (11, 0)},
    (2, 39): {"GLIBCXX": (3, 4, 33), "CXXABI": (1, 3, 15), "GCC": (14, 0, 0)},
}


def platform_tag(binary: Path) -> str:
    """`manylinux_X_Y_ARCH` for the oldest glibc that can run the binary, which was built for this machine.

    A binary that needs more than any such tag promises gets `linux_ARCH`, which promises nothing, and a warning.
    """
    readelf = ["readelf", "--wide", "--dynamic", "--version-info", str(binary)]
    report = subprocess.check_output(readelf, env=os.environ | {"LC_ALL": "C"}, encoding="utf-8")
    libraries = re.findall(r"\(NEEDED\).*\[(.+)\]", report)
    needs = {name: _oldest_glibc(name) for name in re.findall(r"Name: (\S+) +Flags: \S+ +Version:", report)}

    unmet = [name for name in libraries if not SYSTEM_LIBRARY.fullmatch(name)]
    unmet += [name for name, glibc in needs.items() if not glibc]
    if unmet:
        print(f"warning: the wheel is not portable, because its binary needs {', '.join(unmet)}", file=sys.stderr)
        return f"linux_{platform.machine()}"

    major, minor = max([min(RUNTIMES), *filter(None, needs.values())])
    return f"manylinux_{major}_{minor}_{platform.machine()}"


def _oldest_glibc(symbol_version: str) -> Version | None:
    """The first glibc whose distributions all have a version such as `GLIBCXX_3.4.30`, if one is known."""
    if symbol_version == "GLIBC_ABI_DT_RELR":
        return (2, 36)
    match = re.fullmatch(r"(GLIBC|GLIBCXX|CXXABI|GCC)_([\d.]+)", symbol_version)
    if not match:
        return None

    family = match[1]
    version = tuple(int(part) for part in match[2].split("."))
    if family == "GLIBC":
        return version[:2]
    return next((glibc for glibc, newest in RUNTIMES.items() if version <= newest[family]), None)
