"""Fixtures of the console's tests."""

from collections.abc import Callable, Iterator

import pytest
from browser import Tab, chromium
from playwright.sync_api import Browser


# Playwright occupies the thread's event loop, so it must not outlive these modules.
@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as launched:
        yield launched


@pytest.fixture
def new_tab(browser: Browser) -> Iterator[Callable[..., Tab]]:
    """Opens tabs, and fails the test if one had a problem. List it after the nodes, so that it closes before them."""
    tabs = []

    def new(api: str, **options: object) -> Tab:
        tabs.append(Tab(browser, api, **options))
        return tabs[-1]

    yield new
    problems = [problem for tab in tabs for problem in tab.problems]
    for tab in tabs:
        tab.page.close()
    assert problems == []
