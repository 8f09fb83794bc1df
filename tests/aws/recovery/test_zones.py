"""Every group survives the loss of a zone, in whatever order the nodes joined."""

import boto3
import clients
import operators
from cluster import wait_until

# Enough for four nodes, so that the cluster creates no more.
DATA_GROUPS = 8


def _voter_zones(cluster, zones):
    """The zones of each group's voters, as sorted letters."""
    return {
        group: "".join(sorted(zones[replica["node"]] for replica in claim["replicas"] if replica["state"] == "voter"))
        for group, claim in cluster.claims().items()
    }


def _wait_healthy(api):
    assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]


def the_catalog_and_the_tables_survive_the_loss_of_the_zone_that_joined_first(make_cluster):
    cluster = make_cluster(groups=DATA_GROUPS)
    zones = {cluster.add("--zone", zone, first=nth == 0).id: zone for nth, zone in enumerate("aab")}
    cluster.wait_settled()
    api = cluster.nodes[3].api
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    tables = boto3.client("dynamodb", endpoint_url=api, region_name=clients.REGION, **keys)
    tables.create_table(
        TableName="leases",
        KeySchema=[{"AttributeName": "key", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "key", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    groups = [0, *cluster.data_groups()]
    cluster.wait_settled()
    # Two zones allow no better spread.
    _wait_healthy(api)
    assert _voter_zones(cluster, zones)[0] == "aab"

    zones[cluster.add("--zone", "c").id] = "c"

    def is_spread():
        # Until zone a is balanced, a move within it can give it two of four voters.
        held = sorted(replicas for replicas, _ in cluster.balance().values())
        return held == [4, 5, 9, 9] and _voter_zones(cluster, zones) == dict.fromkeys(groups, "abc")

    wait_until(is_spread, lambda: f"one voter per zone: {_voter_zones(cluster, zones)}, {cluster.balance()}")
    _wait_healthy(api)

    for identity in (1, 2):
        cluster.nodes[identity].kill()
    wait_until(lambda: cluster.leaders().keys() == set(groups), "a leader of every group")
    clients.kinesis(api, attempts=5).create_stream(StreamName="after", ShardCount=1)
    tables.put_item(TableName="leases", Item={"key": {"S": "after"}})
    cluster.start_all()
    _wait_healthy(api)
