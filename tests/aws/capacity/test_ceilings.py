"""Work and memory that must not run out as streams and nodes are added."""

import time

import boto3
import clients
import reading
from cluster import wait_until

SURVEYS = "anabranch_cluster_surveys_total"
DOWN = "anabranch_cluster_nodes_down"
UNDER_REPLICATED = "anabranch_cluster_groups_under_replicated"


def each_of_a_thousand_active_streams_has_cloudwatch_metrics(start_node):
    node = start_node("--no-limits")
    client = clients.kinesis(node.api)
    names = [f"tenant-{nth}" for nth in range(1000)]
    for name in names:
        client.create_stream(StreamName=name, ShardCount=1)
        shard = client.put_record(StreamName=name, PartitionKey="k", Data=b"x")["ShardId"]
        client.put_records(StreamName=name, Records=[{"PartitionKey": "k", "Data": b"x"}])
        client.get_records(ShardIterator=reading.iterator(client, name, shard))

    session = boto3.Session(clients.ACCESS_KEY, clients.SECRET_KEY, region_name=clients.REGION)
    cloudwatch = session.client("cloudwatch", endpoint_url=node.api)
    now = int(time.time())
    for name in names:
        points = cloudwatch.get_metric_statistics(
            Namespace="AWS/Kinesis",
            MetricName="GetRecords.Records",
            Dimensions=[{"Name": "StreamName", "Value": name}],
            StartTime=now - 3600,
            EndTime=now + 120,
            Period=60,
            Statistics=["Sum"],
        )["Datapoints"]
        assert [point["Sum"] for point in points] == [2], name


def _rests(observer, voter):
    """Whether the observer makes no survey during three of the voter's."""
    before = observer.metric(SURVEYS)
    target = voter.metric(SURVEYS) + 3
    wait_until(lambda: voter.metric(SURVEYS) >= target, "three surveys")
    return observer.metric(SURVEYS) == before


def a_node_without_a_vote_reports_faults_and_surveys_only_when_the_voters_cannot(start_cluster):
    cluster = start_cluster(nodes=4)
    cluster.wait_settled()
    catalog = wait_until(lambda: cluster.claims().get(0), "the catalog's leader")
    voters = [cluster.nodes[replica["node"]] for replica in catalog["replicas"] if replica["state"] == "voter"]
    (observer,) = (member for member in cluster.running() if member not in voters)
    wait_until(lambda: _rests(observer, voters[0]), "the observer to use a voter's survey")
    assert observer.metric("anabranch_cluster_nodes") == 4

    voters[2].kill()
    wait_until(lambda: observer.metric(DOWN) == 1 and observer.metric(UNDER_REPLICATED) > 0, "the fault to show")
    voters[2].start()
    wait_until(lambda: observer.metric(DOWN) == observer.metric(UNDER_REPLICATED) == 0, "the fault to clear")

    for voter in voters:
        voter.kill()
    wait_until(lambda: observer.metric(DOWN) == 3, "the observer's own survey")
    wait_until(lambda: observer.metric("anabranch_cluster_groups_without_leader") > 0, "the lost majorities")
    cluster.start_all()
    cluster.wait_settled()
