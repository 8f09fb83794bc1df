"""The dashboards and alert rules against a real Prometheus that scrapes three nodes."""

import json
import math
import subprocess
from urllib.parse import urlencode

import clients
import cluster as clusters
import programs
import pytest
import reading
import traffic
import yaml

KEYS = (clients.ACCESS_KEY, clients.SECRET_KEY)
STREAM = "orders"
# What Grafana would substitute.
VARIABLES = {"$job": "anabranch", "$stream": ".+", "$__rate_interval": "1m"}
OUTAGE_ALERTS = {"AnabranchNodeDown", "AnabranchGroupWithoutLeader", "AnabranchClusterUnreachable"}


@pytest.fixture
def cluster(start_cluster):
    return start_cluster("--stream", f"{STREAM}:3")


@pytest.fixture
def query(cluster, tmp_path):
    """Starts Prometheus. Returns a function that gives the series of an instant query."""
    rules = yaml.safe_load((programs.ROOT / "deploy/prometheus/alerts.yaml").read_text())
    # The unit tests check the real durations. This one still outlasts an election.
    for rule in rules["groups"][0]["rules"]:
        rule["for"] = "10s"
    (tmp_path / "alerts.yaml").write_text(yaml.safe_dump(rules))
    targets = [api.removeprefix("http://") for api in cluster.apis()]
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yaml"],
        "scrape_configs": [{"job_name": "anabranch", "static_configs": [{"targets": targets}]}],
    }
    (tmp_path / "prometheus.yaml").write_text(yaml.safe_dump(config))
    address = clusters.free_address()
    options = ["--config.file=prometheus.yaml", "--storage.tsdb.path=series", f"--web.listen-address={address}"]

    def series(expression):
        path = f"/api/v1/query?{urlencode({'query': expression})}"
        response = clusters.wait_until(lambda: clusters.page(f"http://{address}", path), f"a result of {expression}")
        return [each for each in json.loads(response)["data"]["result"] if not math.isnan(float(each["value"][1]))]

    with subprocess.Popen([programs.prometheus(), *options, "--log.level=warn"], cwd=tmp_path) as process:
        try:
            clusters.wait_until(lambda: len(series("up == 1")) == len(targets), "a scrape of every node")
            yield series
        finally:
            process.kill()


def _dashboard_queries():
    for file in sorted((programs.ROOT / "deploy/grafana").glob("*.json")):
        dashboard = json.loads(file.read_text())
        expressions = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
        for variable in dashboard["templating"]["list"]:
            if variable["type"] == "query":
                selector, label = variable["query"].removeprefix("label_values(").removesuffix(")").rsplit(", ", 1)
                # `unless` drops the series that lack the label.
                expressions.append(f"count by ({label}) ({selector}) unless on ({label}) vector(0)")
        for expression in expressions:
            for name, value in VARIABLES.items():
                expression = expression.replace(name, value)
            yield expression


def every_dashboard_query_returns_data(cluster, query, tmp_path):
    api = cluster.apis()[0]
    client = traffic.default_client(api, KEYS)
    client.enable_enhanced_monitoring(StreamName=STREAM, ShardLevelMetrics=["ALL"])
    empty = list(_dashboard_queries())
    assert empty

    def all_have_data():
        reading.stream_to_tip(client, STREAM)
        empty[:] = [expression for expression in empty if not query(expression)]
        return not empty

    with traffic.Writers(api, KEYS, STREAM) as writers, traffic.ConsumerGroup(api, KEYS, STREAM, tmp_path) as group:
        assert not writers.take_errors()
        group.wait_for(writers.acknowledged)
        clusters.wait_until(all_have_data, lambda: f"data of {empty}")


def alerts_fire_for_a_lost_node_and_a_lost_quorum_and_then_resolve(cluster, query):
    def wait_for(state, expected):
        def alerts():
            return {each["metric"]["alertname"] for each in query(f'ALERTS{{alertstate=~"{state}"}}')} & OUTAGE_ALERTS

        clusters.wait_until(lambda: alerts() == expected, lambda: f"the alerts {expected}, not {alerts()}")

    first, second, _ = cluster.running()
    wait_for("pending|firing", set())
    first.kill()
    wait_for("firing", {"AnabranchNodeDown"})
    # Two nodes have a quorum.
    assert not query('max_over_time(ALERTS{alertname="AnabranchGroupWithoutLeader", alertstate="firing"}[10m])')
    second.kill()
    wait_for("firing", {"AnabranchNodeDown", "AnabranchGroupWithoutLeader"})
    cluster.start_all()
    wait_for("pending|firing", set())
