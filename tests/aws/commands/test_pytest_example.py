"""A copy of examples/pytest works as docs/guides/local-development.md describes."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from node import binary

EXAMPLE = Path(__file__).resolve().parents[3] / "examples/pytest"
# Only ends a hung test.
SUITE_SECONDS_MAX = 300


def _run_copy(folder: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs the suite with none of the user's AWS settings, and with its temporary files in `folder`/tmp."""
    suite = shutil.copytree(EXAMPLE, folder / "suite")
    (folder / "tmp").mkdir()
    (folder / "anabranch").symlink_to(Path(binary()).resolve())
    environment = {
        "PATH": os.pathsep.join([str(folder), os.environ["PATH"]]),
        "HOME": str(folder),
        "TMPDIR": str(folder / "tmp"),
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    return subprocess.run(
        [sys.executable, "-m", "pytest"],
        cwd=suite,
        env=environment | variables,
        capture_output=True,
        text=True,
        timeout=SUITE_SECONDS_MAX,
        check=False,
    )


def the_example_passes_and_leaves_no_data(tmp_path: Path) -> None:
    done = _run_copy(tmp_path, AWS_PROFILE="absent")
    assert done.returncode == 0 and "3 passed" in done.stdout, done.stdout + done.stderr
    assert list((tmp_path / "tmp").iterdir()) == []


def a_node_that_cannot_start_fails_the_suite_with_its_error(tmp_path: Path) -> None:
    done = _run_copy(tmp_path, ANABRANCH_ACCOUNT="not-digits")
    assert done.returncode == 1
    assert "anabranch did not start" in done.stdout and "not-digits" in done.stdout
