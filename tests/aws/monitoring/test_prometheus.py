"""The dashboards and alert rules against a real Prometheus that scrapes three nodes."""

import json

import clients
import cluster as clusters
import programs
import prometheus_server
import pytest
import reading
import traffic
import yaml
from botocore.exceptions import ClientError
from channels import archive
from data_commands import Commands
from places import Place
from queue_client import Queue

KEYS = (clients.ACCESS_KEY, clients.SECRET_KEY)
STREAM = "orders"
# What Grafana would substitute.
VARIABLES = {"$job": "anabranch", "$stream": ".+", "$__rate_interval": "1m"}
OUTAGE_ALERTS = {"AnabranchNodeDown", "AnabranchGroupWithoutLeader", "AnabranchClusterUnreachable"}


@pytest.fixture
def store():
    with archive.Store() as store:
        yield store


@pytest.fixture
def cluster(store, make_cluster, tmp_path):
    places = [Place(name, tmp_path / name, environment=store.variables) for name in "abc"]
    return make_cluster().start_at(places, f"{STREAM}:3", f"--tier={tmp_path / 'tier'}")


@pytest.fixture
def query(cluster, tmp_path):
    """Starts Prometheus. Returns a function that gives the series of an instant query."""
    rules = yaml.safe_load((programs.ROOT / "deploy/prometheus/alerts.yaml").read_text())
    # The unit tests check the real durations. This one still outlasts an election.
    for rule in rules["groups"][0]["rules"]:
        rule["for"] = "10s"
    with prometheus_server.serve(cluster.apis(), yaml.safe_dump(rules), tmp_path) as series:
        yield series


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
    Commands(api).output("backup", "create", tmp_path / "backups")
    queue = Queue(api).create()
    archive.create_channel(api, queue.stream)
    consumer = client.register_stream_consumer(StreamARN=queue.stream_arn, ConsumerName="audit")["Consumer"]
    start = {"ShardId": "shardId-000000000000", "StartingPosition": {"Type": "TRIM_HORIZON"}}
    events = client.subscribe_to_shard(ConsumerARN=consumer["ConsumerARN"], **start)["EventStream"]
    next(iter(events))
    events.close()
    # The panel of pressure hides the series at zero, which all are on a healthy cluster.
    empty = [expression.removesuffix(" > 0") for expression in _dashboard_queries()]
    assert empty

    def all_have_data():
        reading.stream_to_tip(client, STREAM)
        queue.put([1])
        queue.acknowledge(queue.take(1))
        # The counts come over gRPC.
        queue.counts()
        with pytest.raises(ClientError, match="ValidationException"):
            client.put_record(StreamName=STREAM, PartitionKey="key", Data=bytes(2 << 20))
        empty[:] = [expression for expression in empty if not query(expression)]
        return not empty

    with traffic.Writers(api, KEYS, STREAM) as writers, traffic.ConsumerGroup(api, KEYS, STREAM, tmp_path) as group:
        assert not writers.take_errors()
        group.wait_for(writers.acknowledged)
        clusters.wait_until(all_have_data, lambda: f"data of {empty}")

    # A worker's long polls would flatten the other lines.
    [latency] = [expression for expression in _dashboard_queries() if "anabranch_aws_request_seconds" in expression]
    operations = {series["metric"]["operation"] for series in query(latency)}
    assert "PutRecord" in operations and "ReceiveQueueRecords" not in operations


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
