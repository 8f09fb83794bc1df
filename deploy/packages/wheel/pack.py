#!/usr/bin/env python3
"""Usage: pack.py VERSION FILES OUT

Writes a wheel with the pytest fixture to the directory OUT. FILES is the unpacked release archive, which supplies the
binary, the licences and the manual.
"""

import base64
import hashlib
import re
import stat
import sys
import zipfile
from pathlib import Path

from platform_tag import platform_tag

PLUGIN = Path(__file__).with_name("pytest_anabranch.py")
LICENCES = ["LICENSE", "NOTICE", "THIRD-PARTY-LICENSES"]
METADATA = """\
Metadata-Version: 2.4
Name: anabranch
Version: {version}
Summary: A Kinesis-compatible stream broker, with a pytest fixture
License-Expression: Apache-2.0
Classifier: Framework :: Pytest
Requires-Python: >=3.15
"""
WHEEL = """\
Wheel-Version: 1.0
Generator: anabranch
Root-Is-Purelib: false
Tag: {tag}
"""


def python_version(version: str) -> str:
    """Python's spelling of a version, such as `0.8.0rc1` for `0.8.0-rc.1`."""
    match = re.fullmatch(r"(\d+\.\d+\.\d+)(?:-(alpha|beta|rc)\.?(\d+))?", version)
    if not match:
        sys.exit(f"error: a wheel cannot have the version {version}; end a pre-release in -alpha.N, -beta.N or -rc.N")
    release, phase, number = match.groups()
    return release + ({"alpha": "a", "beta": "b", "rc": "rc"}[phase] + number if phase else "")


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    return f"{name},sha256={digest},{len(content)}\n"


def pack(version: str, files: Path, out: Path) -> None:
    tag = f"py3-none-{platform_tag(files / 'anabranch')}"
    data = f"anabranch-{version}.data"
    info = f"anabranch-{version}.dist-info"
    program = f"{data}/scripts/anabranch"

    contents = {PLUGIN.name: PLUGIN.read_bytes(), program: (files / "anabranch").read_bytes()}
    for path in sorted([*files.glob("*.md"), *files.glob("docs/**/*.*")]):
        contents[f"{data}/data/share/doc/anabranch/{path.relative_to(files)}"] = path.read_bytes()
    for name in LICENCES:
        contents[f"{info}/licenses/{name}"] = (files / name).read_bytes()

    licence_fields = "".join(f"License-File: {name}\n" for name in LICENCES)
    contents[f"{info}/METADATA"] = (METADATA.format(version=version) + licence_fields).encode()
    contents[f"{info}/WHEEL"] = WHEEL.format(tag=tag).encode()
    contents[f"{info}/entry_points.txt"] = f"[pytest11]\nanabranch = {PLUGIN.stem}\n".encode()
    record = "".join(record_line(name, content) for name, content in contents.items())
    contents[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    with zipfile.ZipFile(out / f"anabranch-{version}-{tag}.whl", "w") as wheel:
        for name, content in contents.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFREG | (0o755 if name == program else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    pack(python_version(sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3]))
