"""A new cluster or group acknowledges nothing on one copy, and heals if it loses that copy."""

import boto3
import clients
import operators
import pytest
import reading
import servers
import stored_clusters
from botocore.config import Config
from botocore.exceptions import ClientError
from cluster import free_address, wait_until
from data_commands import Commands
from majorities import voters


def _tables(api, attempts=10):
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    config = Config(retries={"mode": "standard", "total_max_attempts": attempts})
    return boto3.client("dynamodb", endpoint_url=api, region_name=clients.REGION, config=config, **keys)


def _create_table(api, attempts=10):
    _tables(api, attempts).create_table(
        TableName="leases",
        KeySchema=[{"AttributeName": "key", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "key", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )


def _start_from_a_list(cluster):
    """Returns as soon as the nodes serve, which is before they are ready."""
    cluster.splits_groups = True
    members = servers.of_one_list(cluster, {number: (free_address(), free_address(), []) for number in (1, 2, 3)})
    servers.start(cluster, list(members.values()))


@pytest.mark.parametrize("kind", ["provisioned", "on-demand"])
def the_first_records_survive_the_loss_of_the_first_node(make_cluster, kind):
    cluster = make_cluster()
    _start_from_a_list(cluster)
    kinesis = clients.kinesis(cluster.nodes[2].api, attempts=10)
    if kind == "provisioned":
        kinesis.create_stream(StreamName="orders", ShardCount=1)
    else:
        kinesis.create_stream(StreamName="orders", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    kinesis.get_waiter("stream_exists").wait(StreamName="orders", WaiterConfig={"Delay": 1})
    kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"first")

    cluster.replace(1)
    shards = reading.stream_to_tip(kinesis, "orders")
    assert [record["Data"] for records in shards.values() for record in records] == [b"first"]


def the_first_table_survives_the_loss_of_the_first_node(make_cluster):
    cluster = make_cluster()
    _start_from_a_list(cluster)
    _create_table(cluster.nodes[1].api)
    cluster.replace(1)
    assert _tables(cluster.nodes[2].api).list_tables()["TableNames"] == ["leases"]


def a_local_cluster_has_all_groups_at_its_ready_line_and_creates_a_table_without_one_node(make_cluster):
    # The default number of groups, to which three nodes add two.
    cluster = make_cluster(groups=4).start_parent(3)
    assert list(voters(cluster).values()) == [{1, 2, 3}] * 8
    cluster.wait_settled()
    cluster.nodes[3].kill()
    _create_table(cluster.nodes[1].api)
    cluster.start_all()


def a_data_group_whose_only_voter_is_lost_is_replaced_and_blocks_no_trim(make_cluster):
    cluster = make_cluster(groups=1)
    cluster.splits_groups = True
    api = cluster.add(first=True).api
    operators.told(api, "balance", "pause")
    for joining in (2, 1):
        for _ in range(joining):
            cluster.add()
        cluster.wait_settled()
    operators.told(api, "group", "move", "1", "--from", "3", "--to", "4", "--wait")
    operators.told(api, "health", "--wait")
    # The planner needs five seconds to notice, and starts the next group on the first node with the fewest replicas.
    cluster.nodes[3].kill()
    operators.told(api, "balance", "resume")
    [group] = wait_until(lambda: voters(cluster).keys() - range(3), "a new group")
    assert voters(cluster)[group] == {3}

    cluster.replace(3)
    wait_until(lambda: group not in voters(cluster), "the end of the group")
    operators.told(api, "health", "--wait")
    anabranch = Commands(api)
    anabranch.output("stream", "create", "orders", "--shards=1")
    anabranch.output("put", "orders", stdin=b"secret\n")
    anabranch.output("stream", "trim", "orders", "--before", "now", "--yes")


def a_new_coordination_group_that_loses_its_majority_is_replaced(make_cluster):
    cluster = make_cluster()
    cluster.splits_groups = True
    # This cluster has no coordination group yet. With two active nodes, a new one gets no third voter.
    first, _, last = stored_clusters.start_for_development(cluster, 8)
    [drained] = map(str, {1, 2, 3} - cluster.nodes.keys())
    operators.told(first.api, "node", "drain", drained)
    servers.start(cluster, [last])
    api = last.api
    operators.told(api, "node", "drain", drained, "--wait")
    operators.told(api, "health", "--wait")
    with pytest.raises(ClientError, match="needs three running nodes"):
        _create_table(api, attempts=1)
    group = cluster.status(last.id)["coordination_group"]
    assert len(voters(cluster)[group]) < 3

    cluster.replace(min(voters(cluster)[group]))
    operators.told(api, "node", "undrain", drained)
    cluster.wait_settled()
    assert cluster.coordination != group
    _create_table(api)


def health_warns_of_one_copy_and_of_two_zones_but_passes(make_cluster):
    cluster = make_cluster()
    anabranch = Commands(cluster.add("--zone=a", first=True).api)
    output = anabranch.output("health", "--wait")
    assert output.startswith(b"healthy: 1 node, 7 groups\n")
    assert b"\nwarning: replication groups have only one copy" in output

    cluster.add("--zone=a")
    cluster.add("--zone=b")
    cluster.wait_settled()
    [warning] = anabranch.json("health", "--wait")["missing_redundancy"]
    assert "only two zones" in warning
