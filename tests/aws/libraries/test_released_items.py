"""The libraries keep their released names, signatures, fields and defaults.

`released/` lists those of the last release. Edit a list only for a break that the changelog's required actions have.
To replace the lists, run this in the checkout of the release:

    python tests/aws/libraries/test_released_items.py

Go's types show no defaults, so clients/go/defaults_test.go has those.
"""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

RELEASED = Path(__file__).resolve().parent / "released"
CLIENTS = RELEASED.parents[3] / "clients"
DESCRIBE = {
    "python": [sys.executable, RELEASED / "describe_python.py", "."],
    "go": ["go", "run", RELEASED / "describe.go"],
}


def _describe(language, clients=CLIENTS):
    if language == "go" and not shutil.which("go"):
        pytest.skip("go is missing: install Go 1.27 or newer")
    return subprocess.check_output(DESCRIBE[language], cwd=clients / language, text=True)


def _facts(text):
    items = (line.partition(": ") for line in text.splitlines())
    return {f"{item}: {fact}" for item, _, facts in items for fact in facts.split("; ")}


def _released(language):
    return _facts((RELEASED / f"{language}.txt").read_text())


@pytest.mark.parametrize("language", DESCRIBE)
def no_released_item_has_disappeared_or_changed(language):
    released = _released(language)
    assert released
    assert sorted(released - _facts(_describe(language))) == []


@pytest.mark.parametrize(
    ("language", "file", "old", "new", "broken"),
    [
        ("python", "anabranch_client/_worker.py", "int = 500", "int = 501", "Worker.__init__: max_records=500"),
        ("python", "anabranch_client/_worker.py", "def stop(self)", "def stop(self, now)", "Worker.stop: requires ()"),
        ("python", "anabranch_client/_records.py", "epoch: int", "epoch: str", "Record: is exactly"),
        pytest.param("go", "worker.go", ") RunBatches(", ") Batches(", "Worker: RunBatches", marks=pytest.mark.slow),
    ],
)
def an_incompatible_change_is_noticed(language, file, old, new, broken, tmp_path):
    shutil.copytree(CLIENTS / language, tmp_path / language)
    path = tmp_path / language / file
    path.write_text(path.read_text().replace(old, new))
    [lost] = _released(language) - _facts(_describe(language, tmp_path))
    assert broken in lost


if __name__ == "__main__":
    for language in DESCRIBE:
        (RELEASED / f"{language}.txt").write_text(_describe(language))
