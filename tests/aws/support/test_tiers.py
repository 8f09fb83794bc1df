"""How the test tiers select tests, and report skips and failures."""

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
FAILING = """
import pytest
@pytest.mark.parametrize("case", [1, 2])
def test_listed(case): assert False
@pytest.mark.parametrize("case", [1, 2])
def test_listed_in_part(case): assert False
@pytest.mark.slow
def test_marked(): assert False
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


def each_test_is_in_one_tier_and_each_failure_is_appended_with_its_name(tmp_path):
    (tmp_path / "test_c.py").write_text(FAILING)
    (tmp_path / "test_d.py").write_text("def test_any(): assert False")
    (tmp_path / "slow.txt").write_text("test_c.py::test_listed\ntest_c.py::test_listed_in_part[1] \r\ntest_d.py\n")

    def failed(tier):
        _pytest(tmp_path, f"--tier={tier}", f"--failures-to={tier}.failed")
        return (tmp_path / f"{tier}.failed").read_text().splitlines()

    assert failed("fast") == ["test_c.py::test_listed_in_part[2]"]
    slow = [name.partition("::test_")[2] for name in failed("slow")]
    assert slow == ["listed[1]", "listed[2]", "listed_in_part[1]", "marked", "any"]
