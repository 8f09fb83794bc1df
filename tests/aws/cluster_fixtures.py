"""Fixtures: clusters that are judged when their test ends. A plugin of pytest, here and in `tests/chaos`."""

import sys

import agreement
import pytest
from cluster import Cluster


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Lets fixtures see whether their test has failed."""
    report = yield
    item.has_failed = getattr(item, "has_failed", False) or report.failed
    return report


@pytest.fixture
def make_cluster(tmp_path, request):
    """Makes clusters that have no nodes yet. When the test ends, all nodes must run, their replicas must
    agree (I9), and they must drain well. What the nodes of a failed test have logged is shown."""
    clusters = []

    def make(**options):
        clusters.append(Cluster(tmp_path / f"cluster-{len(clusters)}", **options))
        return clusters[-1]

    yield make
    has_failed = getattr(request.node, "has_failed", False)
    failures = []
    for cluster in clusters:
        for last in [Cluster.end] if has_failed else [agreement.verify, Cluster.end]:
            try:
                last(cluster)
            except Exception as failure:
                # Whatever it is, nodes must not be left behind.
                failures.append(failure)
        if failures or has_failed:
            print(*cluster.last_lines(), sep="\n", file=sys.stderr)
    assert not failures, failures


@pytest.fixture
def start_cluster(make_cluster):
    """Starts clusters by `anabranch dev --nodes`, and waits until their groups have their replicas."""

    def start(*arguments, nodes=3, **options):
        cluster = make_cluster(**options).start_parent(nodes, *arguments)
        cluster.wait_settled()
        return cluster

    return start
