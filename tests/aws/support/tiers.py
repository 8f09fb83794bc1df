"""A pytest plugin for the test tiers: it selects a tier's tests, and reports their skips and failures."""

import gc
import re
from collections.abc import Generator
from pathlib import Path

import pytest

CAUSE_CHARACTERS_MAX = 2000
Report = pytest.TestReport | pytest.CollectReport


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--permitted-skips", type=Path, metavar="FILE", help="fail on a skip that FILE does not list")
    parser.addoption("--skips-to", type=Path, metavar="FILE", help="append the reason of each skip to FILE")
    parser.addoption("--failures-to", type=Path, metavar="FILE", help="append the name of each failed test to FILE")
    parser.addoption("--tier", choices=["fast", "slow"], help="select tests by slow.txt and the marker `slow`")


def pytest_configure(config: pytest.Config) -> None:
    # At the default threshold, Python spends a tenth of its time on collections.
    gc.set_threshold(50_000)
    config.addinivalue_line("markers", "alone: a slow test that the full tier runs while no other test runs")
    config.addinivalue_line("markers", "slow: a test that only the full tier runs")
    if tier := config.getoption("tier"):
        config.pluginmanager.register(TierFilter(config.rootpath, wants_slow=tier == "slow"))
    if listing := config.getoption("permitted_skips"):
        config.pluginmanager.register(SkipCheck(listing.resolve()))
        # A test that omits only some of its faults reports that with this warning.
        config.addinivalue_line("filterwarnings", "error:SKIPPED")
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(FailurePrinter(config))
        if file := config.getoption("skips_to"):
            config.pluginmanager.register(SkipList(file.resolve()))
        if file := config.getoption("failures_to"):
            config.pluginmanager.register(FailureList(file.resolve()))


class TierFilter:
    """A test is slow if it has the marker `slow` or `alone`, or if slow.txt lists it or its file."""

    def __init__(self, root: Path, wants_slow: bool) -> None:
        self.listed = {line.strip() for line in (root / "slow.txt").read_text().splitlines()}
        self.slow_files = {root / line for line in self.listed if line.endswith(".py")}
        self.wants_slow = wants_slow

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        """Saves each process the import of a file whose tests it would deselect."""
        return True if not self.wants_slow and collection_path in self.slow_files else None

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        config.hook.pytest_deselected(items=[item for item in items if self._is_slow(item) != self.wants_slow])
        items[:] = [item for item in items if self._is_slow(item) == self.wants_slow]

    def _is_slow(self, item: pytest.Item) -> bool:
        is_listed = item.path in self.slow_files or bool({item.nodeid, item.nodeid.partition("[")[0]} & self.listed)
        return is_listed or any(item.get_closest_marker(name) for name in ("slow", "alone"))


def _skip_reason(report: Report) -> str | None:
    # An expected failure also counts as skipped, but has no such tuple.
    if report.skipped and isinstance(report.longrepr, tuple):
        return report.longrepr[2].removeprefix("Skipped: ")
    return None


class SkipList:
    """Writes one line for each skip, from which `cargo xtask test` prints its summary."""

    def __init__(self, file: Path) -> None:
        self.file = file

    def pytest_runtest_logreport(self, report: Report) -> None:
        if reason := _skip_reason(report):
            with self.file.open("a") as file:
                print(*reason.splitlines(), file=file)

    pytest_collectreport = pytest_runtest_logreport


class SkipCheck:
    """Turns a skip into a failure, unless the list has the line `FILE: REASON`. FILE is relative to the list."""

    def __init__(self, listing: Path) -> None:
        self.listing = listing
        self.permitted = set(listing.read_text().splitlines())

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, Report, Report]:
        return self._check(item.path, (yield))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_make_collect_report(self, collector: pytest.Collector) -> Generator[None, Report, Report]:
        return self._check(collector.path, (yield))

    def _check(self, path: Path, report: Report) -> Report:
        if (reason := _skip_reason(report)) is not None:
            line = f"{path.resolve().relative_to(self.listing.parent)}: {reason}"
            if line not in self.permitted:
                report.outcome = "failed"
                report.longrepr = f"unlisted skip: {line}\nProvide what the test needs, or list it in {self.listing}."
        return report


class FailureList:
    """Writes one line for each failure, from which `cargo xtask test` prints the command that repeats it."""

    def __init__(self, file: Path) -> None:
        self.file = file

    def pytest_runtest_logreport(self, report: Report) -> None:
        if report.failed:
            # pytest-xdist appends the name of the test's group.
            name = re.sub(r"@[\w-]+$", "", report.nodeid)
            with self.file.open("a") as file:
                print(name, file=file)

    pytest_collectreport = pytest_runtest_logreport


class FailurePrinter:
    """Pytest itself prints a failure's cause only after the last test."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            cause = getattr(report.longrepr, "reprcrash", None) or report.longrepr
            terminal = self.config.get_terminal_writer()
            terminal.line(f"\nFAILED in {report.when}: {report.nodeid}\n{str(cause)[:CAUSE_CHARACTERS_MAX]}")
            terminal.flush()
