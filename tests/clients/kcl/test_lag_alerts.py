"""A stopped KCL 3 application, three nodes and a real Prometheus."""

import re

import clients
import prometheus_server
from applications import KCL, Application, java
from cluster import page, wait_until
from recording import RULES
from skipped_time import HOUR, SkippedTime

STREAM = "orders"
SECONDS_PER_RULE_MINUTE = 3
PAGE = 'ALERTS{alertname="AnabranchReaderLosingRecords", alertstate="firing"}'


def _shortened_rules():
    """The shipped rules with shorter ranges, offsets and waits. Their thresholds stay."""
    minutes = {"m": 1, "h": 60}
    return re.sub(
        r"\b(\d+)([mh])\b",
        lambda span: f"{int(span[1]) * minutes[span[2]] * SECONDS_PER_RULE_MINUTE}s",
        RULES.read_text(),
    )


def _put(api, data):
    records = [{"PartitionKey": f"key-{number}", "Data": data} for number in range(20)]
    assert not clients.kinesis(api, attempts=10).put_records(StreamName=STREAM, Records=records)["FailedRecordCount"]
    return [f"{record['PartitionKey']} {data}" for record in records]


def a_stopped_application_pages_and_the_page_survives_a_kill_of_the_node_that_measures(
    monkeypatch, start_cluster, tmp_path
):
    KCL.build()
    time = SkippedTime(tmp_path, monkeypatch)
    time.apply_to_all_processes()
    cluster = start_cluster("--stream", f"{STREAM}:2")
    api = cluster.apis()[0]
    with prometheus_server.serve(cluster.apis(), _shortened_rules(), tmp_path) as query:
        with Application("billing", api, tmp_path) as billing:
            lines = _put(api, "read")
            billing.start(java(KCL.folder(), "Consumer", STREAM, billing.name, "worker"))
            billing.wait_for_lines(lines)
            billing.wait_for(lambda: query(f'anabranch_kcl_lag_seconds{{stream="{STREAM}"}} == 0'), "no lag")

        _put(api, "unread")
        time.skip(13 * HOUR)
        [alert] = wait_until(lambda: query(PAGE), "the page", seconds=180)
        assert alert["metric"].items() >= {"kind": "kcl", "reader": "billing", "stream": STREAM}.items()
        [left] = query('anabranch:reader_time_left_seconds{kind="kcl"}')
        assert 10.5 * HOUR < float(left["value"][1]) <= 11 * HOUR

        active_since = 'ALERTS_FOR_STATE{alertname="AnabranchReaderLosingRecords"}'
        [before] = query(active_since)
        [measurer] = [node for node in cluster.running() if "anabranch_kcl_lag_seconds" in page(node.api, "/metrics")]
        instance = measurer.api.removeprefix("http://")
        measurer.kill()
        wait_until(lambda: query(f'anabranch_kcl_lag_seconds{{instance!="{instance}"}}'), "another node's measurement")
        measurer.start()

        # The alert depends on the samples of 25 minutes.
        passed = f'up{{instance="{instance}"}} offset {26 * SECONDS_PER_RULE_MINUTE}s'
        wait_until(lambda: query(f"{passed} == 0"), "the kill to leave the ranges", seconds=180)
        wait_until(lambda: query(f"{passed} == 1"), "the start to leave the ranges", seconds=180)
        [after] = query(active_since)
        assert query(PAGE) and after["value"][1] == before["value"][1], "the alert was interrupted"
