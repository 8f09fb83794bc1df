"""The response that ends a closed shard, in both APIs."""

import importlib

import grpc
import grpc_stubs
import reading
from lost_responses import reshard

assert grpc_stubs.FOLDER, "importing it generates the stubs"
pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

RECORDS = [{"PartitionKey": f"key-{n}", "Data": b"%d" % n} for n in range(30)]


def a_reader_that_discards_the_page_without_an_iterator_gets_every_record_of_a_split_and_a_merge(client, stream):
    for is_split in [True, False]:
        client.put_records(StreamName=stream, Records=RECORDS)
        reshard(client, stream, is_split)
    *closed, _ = reading.shard_ids(client, stream)

    read, children = [], []
    for shard in closed:
        page = client.get_records(ShardIterator=reading.iterator(client, stream, shard))
        assert "ChildShards" not in page, "KCL rejects child shards together with an iterator"
        assert page["MillisBehindLatest"] > 0, "a job that stops at 0 would miss the children"
        read += [record["Data"] for record in page["Records"]]

        end = client.get_records(ShardIterator=page["NextShardIterator"])
        assert (end["Records"], end.get("NextShardIterator"), end["MillisBehindLatest"]) == ([], None, 0)
        children.append(len(end["ChildShards"]))
    assert sorted(read) == sorted(record["Data"] for record in RECORDS * 2)
    assert children == [2, 1, 1]


def grpc_ends_a_shard_with_its_last_records(node, client, stream, shard):
    client.put_records(StreamName=stream, Records=RECORDS)
    reshard(client, stream, is_split=True)
    request = pb.GetRecordsRequest(shard_iterator=reading.iterator(client, stream, shard))
    with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
        page = rpc.RecordsStub(channel).GetRecords(request)
    assert (len(page.records), len(page.child_shards), page.HasField("next_shard_iterator")) == (30, 2, False)
    assert page.millis_behind_latest == 0
