"""Two nodes of five cannot tell whether the others are lost, or are about to recover their groups."""

import itertools

import clients
import majorities
import reading
from cluster import page, wait_until

STREAM = "orders"


def two_nodes_of_five_turn_unready_and_still_serve_their_shards_directly(make_cluster):
    cluster = make_cluster()
    cluster.add("--stream", f"{STREAM}:20", first=True)
    for _ in range(4):
        cluster.add()
    cluster.wait_settled()
    wait_until(lambda: all(page(api, "/health/ready") for api in cluster.apis()), "ready nodes")
    voters = wait_until(lambda: len((found := majorities.voters(cluster))[0]) == 5 and found, "five voters")
    shard, group = next(iter(cluster.shard_groups(STREAM).items()))
    pair = [cluster.nodes[node] for node in itertools.islice(voters[group], 2)]
    client = clients.kinesis(pair[0].api)
    (listed,) = (each for each in client.list_shards(StreamName=STREAM)["Shards"] if each["ShardId"] == shard)

    for member in cluster.running():
        if member not in pair:
            member.kill()
    wait_until(lambda: all("is cut off" in str(cluster.status(each.id)["reasons"]) for each in pair), "the reason")
    assert not any(page(member.api, "/health/ready") for member in pair)
    key = listed["HashKeyRange"]["StartingHashKey"]
    client.put_record(StreamName=STREAM, PartitionKey="key", ExplicitHashKey=key, Data=b"direct")
    assert [record["Data"] for record in reading.shard_to_tip(client, STREAM, shard)] == [b"direct"]

    cluster.start_all()
    wait_until(lambda: all(page(api, "/health/ready") for api in cluster.apis()), "ready nodes")
