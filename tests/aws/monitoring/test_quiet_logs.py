"""ERROR in the log means that an operator is needed."""

import contextlib
import http.client
from pathlib import Path

import clients
import cluster as clusters
import places
import pytest

STREAM = "quiet"
RECORD = {"StreamName": STREAM, "Data": "", "PartitionKey": "key"}


def _errors(cluster):
    return [line for line in Path(cluster.log.name).read_text("utf-8").splitlines() if " ERROR " in line]


def _put(member):
    connection = clients.Kept(member.api)
    try:
        return connection.call("PutRecord", RECORD).status == 200
    finally:
        connection.close()


def a_healthy_start_rolling_restart_and_stop_log_no_error(tmp_path, make_cluster):
    with places.places(tmp_path / "places", 3, set()) as (all_places, _):
        cluster = make_cluster().start_at(all_places, f"{STREAM}:4")
        for member in cluster.running():
            member.stop()
            member.start()
            cluster.wait_settled()
            clusters.wait_until(lambda member=member: _put(member), "an acknowledged put")
        for member in cluster.running():
            member.stop()
        cluster.start_all()
        cluster.wait_settled()
        assert _errors(cluster) == []


def a_failed_sync_logs_an_error(tmp_path):
    with places.places(tmp_path / "places", 1, {places.SYNCS}) as (all_places, lacking):
        if lacking:
            pytest.skip(f"no sync can fail here: {lacking}")
        cluster = clusters.Cluster(tmp_path / "cluster", groups=1)
        try:
            member = cluster.add("--stream", f"{STREAM}:1", first=True, place=all_places[0])
            clusters.wait_until(lambda: _put(member), "an acknowledged put")
            assert _errors(cluster) == []
            member.place.syncs.fail_once()
            with contextlib.suppress(OSError, http.client.HTTPException):
                _put(member)
            assert member.wait() == 1
            assert any("Input/output error" in line for line in _errors(cluster))
        finally:
            cluster.end()
