"""Fixtures of the tests in chaos."""

import contextlib
import warnings

import chaos
import places
import pytest
import slow_network

NODES = 3


@pytest.fixture(autouse=True)
def network_namespace():
    """Starts before the other fixtures, so that the nodes and the proxy of a slow network run inside it."""
    with slow_network.namespace() if slow_network.IS_ENABLED else contextlib.nullcontext():
        yield


@pytest.fixture
def prepared(tmp_path):
    """Where nodes live, and what this machine lacks for it."""
    with places.places(tmp_path / "places", NODES) as (all_places, lacking):
        for what, why in lacking.items():
            names = [kind.name for kind in chaos.KINDS if kind.needs == what]
            # Told in the end as well, where the output of a test that has passed is not.
            warnings.warn(f"SKIPPED, no {what}: {', '.join(names)} ({why})", stacklevel=1)
        yield all_places, lacking


@pytest.fixture
def start_at_places(prepared, make_cluster):
    """Starts a cluster with a node at each place; answers it, and what is lacking."""
    all_places, lacking = prepared
    return lambda stream, *options, **layout: (make_cluster(**layout).start_at(all_places, stream, *options), lacking)
