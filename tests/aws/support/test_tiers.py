"""How the test tiers count and reject skips."""

import os
import re
import sys
from pathlib import Path

import programs

TESTS = """
import pytest, warnings
def test_listed(): pytest.skip("no daemon")
def test_other_reason(): pytest.skip("no disk")
@pytest.mark.skip(reason="later")
def test_marked(): pass
def test_partial(): warnings.warn("SKIPPED, no disks")
"""


def _pytest(folder, *options):
    (folder / "test_a.py").write_text(TESTS)
    (folder / "test_b.py").write_text("import pytest\npytest.skip('no daemon', allow_module_level=True)")
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parent), "PYTEST_ADDOPTS": ""}
    command = [sys.executable, "-m", "pytest", "-p", "tiers", *options]
    return programs.run(*command, check=False, cwd=folder, env=environment)


def each_skip_is_appended_with_its_reason(tmp_path):
    file = tmp_path / "reasons.txt"
    file.write_text("earlier\n")
    assert _pytest(tmp_path, "--skips-to=reasons.txt", "--numprocesses=1").returncode == 0
    assert sorted(file.read_text().splitlines()) == ["earlier", "later", "no daemon", "no daemon", "no disk"]


def only_a_skip_whose_file_and_reason_are_listed_passes(tmp_path):
    (tmp_path / "skips.txt").write_text("test_a.py: no daemon\n")
    done = _pytest(tmp_path, "--permitted-skips=skips.txt", "--continue-on-collection-errors")
    assert done.returncode == 1
    failed = re.findall(r"FAILED in \w+: test_a.py::test_(\w+)", done.stdout)
    assert failed == ["other_reason", "marked", "partial"]
    assert "unlisted skip: test_b.py: no daemon" in done.stdout
