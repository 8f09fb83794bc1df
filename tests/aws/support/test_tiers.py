"""The full tier's check of skips."""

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


def only_a_skip_whose_file_and_reason_are_listed_passes(tmp_path):
    (tmp_path / "test_a.py").write_text(TESTS)
    (tmp_path / "test_b.py").write_text("import pytest\npytest.skip('no daemon', allow_module_level=True)")
    (tmp_path / "skips.txt").write_text("test_a.py: no daemon\n")
    options = ["-p", "tiers", "--permitted-skips=skips.txt", "--continue-on-collection-errors"]
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parent), "PYTEST_ADDOPTS": ""}
    done = programs.run(sys.executable, "-m", "pytest", *options, check=False, cwd=tmp_path, env=environment)
    assert done.returncode == 1
    failed = re.findall(r"FAILED in \w+: test_a.py::test_(\w+)", done.stdout)
    assert failed == ["other_reason", "marked", "partial"]
    assert "unlisted skip: test_b.py: no daemon" in done.stdout
