"""CloudWatch and STS on the port of Kinesis, through boto3 in each of the three protocols and through raw requests."""

import datetime
import gzip
import re
from xml.etree import ElementTree

import boto3
import botocore.session
import cbor2
import clients
import pytest
import reading
import test_policies
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from cluster import page, wait_until
from data_commands import Commands
from grpc_stubs import consumer_groups, pb

MEDIA_TYPES = {"query": "text/xml", "json": "application/x-amz-json-1.0", "smithy-rpc-v2-cbor": "application/cbor"}
STATISTICS = ["SampleCount", "Sum", "Minimum", "Maximum", "Average"]
MINUTE = datetime.timedelta(minutes=1)
FORM = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
CBOR = {"Content-Type": "application/cbor", "smithy-protocol": "rpc-v2-cbor"}
CBOR_PATH = "/service/GraniteServiceVersion20100801/operation/"
SERIES_MAX = 5000


def _client(service, api, protocol="query", signs_with=(clients.ACCESS_KEY, clients.SECRET_KEY)):
    """A client that sends each request once, unchecked, in `protocol`."""
    session = botocore.session.get_session()
    session.get_service_data(service)["metadata"].update(protocol=protocol, protocols=[protocol])
    return boto3.Session(botocore_session=session).client(
        service,
        endpoint_url=api,
        region_name=clients.REGION,
        aws_access_key_id=signs_with[0],
        aws_secret_access_key=signs_with[1],
        config=Config(retries={"total_max_attempts": 1}, parameter_validation=False),
    )


@pytest.fixture(scope="module")
def cloudwatch(node):
    return _client("cloudwatch", node.api, "json")


@pytest.fixture(scope="module", params=MEDIA_TYPES)
def any_protocol(node, request):
    client = _client("cloudwatch", node.api, request.param)
    assert client.list_metrics()["ResponseMetadata"]["HTTPHeaders"]["content-type"] == MEDIA_TYPES[request.param]
    return client


def _post(api, body, headers, path="/"):
    request = AWSRequest(method="POST", url=api + path, data=body, headers=headers)
    SigV4Auth(Credentials(clients.ACCESS_KEY, clients.SECRET_KEY), "monitoring", clients.REGION).add_auth(request)
    return clients.send(api, "POST", body, dict(request.headers.items()), path)


def _xml(response, name):
    return ElementTree.fromstring(response.body).findtext(f".//{{*}}{name}")


def _error(call, **request):
    with pytest.raises(ClientError) as raised:
        call(**request)
    return raised.value.response["Error"]["Code"], raised.value.response["Error"]["Message"]


def _minutes_ago(minutes):
    return datetime.datetime.now(datetime.UTC).replace(second=0, microsecond=0) - minutes * MINUTE


def _dimensions(**values):
    return [{"Name": name, "Value": value} for name, value in values.items()]


def _total(cloudwatch, namespace, name, statistic="Sum", **dimensions):
    """One statistic over all recent samples, or None without samples."""
    points = cloudwatch.get_metric_statistics(
        Namespace=namespace,
        MetricName=name,
        Dimensions=_dimensions(**dimensions),
        StartTime=_minutes_ago(30),
        EndTime=_minutes_ago(-30),
        Period=3600,
        Statistics=[statistic],
    )["Datapoints"]
    assert len(points) <= 1
    return points[0][statistic] if points else None


def _query(name, namespace, statistic, **more):
    metric = {"Namespace": namespace, "MetricName": "m"}
    return {"Id": name, "MetricStat": {"Metric": metric, "Period": 60, "Stat": statistic}, **more}


def every_form_of_a_datum_is_summarized_by_minute_and_unit(any_protocol, new_name):
    namespace, start = new_name(), _minutes_ago(10)
    dimensions = _dimensions(Worker="a<b> & c=é+", Operation="Renew")
    metric = {"MetricName": "Time", "Dimensions": dimensions}
    first = metric | {"Unit": "Seconds", "Timestamp": start + MINUTE / 2}
    data = [
        first | {"Value": -1.5},
        first | {"Values": [2, 4], "Counts": [3, 1], "Dimensions": dimensions[::-1]},
        first | {"StatisticValues": {"SampleCount": 5, "Sum": 21.5, "Minimum": 1, "Maximum": 9}},
        metric | {"Value": 7, "Timestamp": start + MINUTE},
    ]
    any_protocol.put_metric_data(Namespace=namespace, MetricData=data)

    request = metric | {"Namespace": namespace, "StartTime": start, "EndTime": start + 2 * MINUTE, "Period": 60}
    response = any_protocol.get_metric_statistics(Statistics=STATISTICS, **request)
    assert response["Label"] == "Time"
    assert response["Datapoints"] == [
        dict(zip(STATISTICS, [10, 30, -1.5, 9, 3], strict=True), Timestamp=start, Unit="Seconds"),
        dict(zip(STATISTICS, [1, 7, 7, 7, 7], strict=True), Timestamp=start + MINUTE, Unit="None"),
    ]
    for narrower in [{"Unit": "Seconds"}, {"EndTime": start + MINUTE}]:
        points = any_protocol.get_metric_statistics(Statistics=["Sum"], **request | narrower)["Datapoints"]
        assert points == [{"Timestamp": start, "Sum": 30, "Unit": "Seconds"}]
    listed = any_protocol.list_metrics(Namespace=namespace, Dimensions=[{"Name": "Worker"}])["Metrics"]
    assert listed == [{"Namespace": namespace, "MetricName": "Time", "Dimensions": dimensions[::-1]}]
    assert any_protocol.list_metrics(Namespace=namespace, Dimensions=_dimensions(Worker="other"))["Metrics"] == []


def get_metric_data_orders_and_pages_its_results(any_protocol, new_name):
    namespace, start = new_name(), _minutes_ago(10)
    times = [start + nth * MINUTE for nth in range(3)]
    data = [{"MetricName": "m", "Timestamp": time, "Values": [nth, 10]} for nth, time in enumerate(times)]
    any_protocol.put_metric_data(Namespace=namespace, MetricData=data)
    queries = [
        _query("sum", namespace, "Sum", Label="total"),
        _query("hidden", namespace, "Sum", ReturnData=False),
        _query("least", namespace, "Minimum"),
    ]
    request = {"MetricDataQueries": queries, "StartTime": start, "EndTime": start + 5 * MINUTE}
    assert any_protocol.get_metric_data(**request)["MetricDataResults"] == [
        {"Id": "sum", "Label": "total", "Timestamps": times[::-1], "Values": [12, 11, 10], "StatusCode": "Complete"},
        {"Id": "least", "Label": "m", "Timestamps": times[::-1], "Values": [2, 1, 0], "StatusCode": "Complete"},
    ]
    for order, expected in [
        ("TimestampAscending", [[[10, 11]], [[12], [0]], [[1, 2]]]),
        ("TimestampDescending", [[[12, 11]], [[10], [2]], [[1, 0]]]),
    ]:
        pages = any_protocol.get_paginator("get_metric_data").paginate(ScanBy=order, MaxDatapoints=2, **request)
        assert [[result["Values"] for result in one["MetricDataResults"]] for one in pages] == expected


def an_error_has_its_code_and_names_the_cause(any_protocol, new_name):
    namespace, invalid = new_name(), "InvalidParameterValue"
    good = {"MetricName": "m", "Value": 1}
    for datum, code, cause in [
        ({"Value": 1}, "MissingParameter", "MetricData.member.2.MetricName"),
        (good | {"Values": [1]}, "InvalidParameterCombination", "exactly one of"),
        (good | {"Value": 1e200}, invalid, "MetricData.member.2.Value"),
        (good | {"Unit": "Furlongs"}, invalid, "MetricData.member.2.Unit"),
        (good | {"Timestamp": _minutes_ago(-200)}, invalid, "two hours in the future"),
        (good | {"MetricName": "m" * 256}, invalid, "255 characters"),
        (good | {"Dimensions": _dimensions(a="v" * 1024, b="v" * 1024)}, invalid, "2048 bytes"),
    ]:
        error = _error(any_protocol.put_metric_data, Namespace=namespace, MetricData=[good, datum])
        assert error[0] == code and cause in error[1]
    assert any_protocol.list_metrics(Namespace=namespace)["Metrics"] == []
    with pytest.raises(any_protocol.exceptions.InvalidParameterValueException, match="AWS/"):
        any_protocol.put_metric_data(Namespace="AWS/Kinesis", MetricData=[good])
    assert _error(any_protocol.list_metrics, NextToken="?")[0] == "InvalidNextToken"

    times = {"StartTime": _minutes_ago(5), "EndTime": _minutes_ago(0)}
    for query, cause in [({"Id": "a", "Expression": "1+1"}, "metric math"), (_query("a", namespace, "p99"), "p99")]:
        error = _error(any_protocol.get_metric_data, MetricDataQueries=[query], **times)
        assert error[0] == invalid and cause in error[1]
    request = times | {"Namespace": namespace, "MetricName": "m", "Period": 60}
    assert "percentiles" in _error(any_protocol.get_metric_statistics, ExtendedStatistics=["p99"], **request)[1]
    assert "multiple of 60" in _error(any_protocol.get_metric_statistics, **request | {"Period": 10})[1]
    code, message = _error(any_protocol.describe_alarms)
    assert code == "InvalidAction" and "cloudwatch:DescribeAlarms" in message


def requests_as_the_kcl_and_kpl_write_them_are_accepted(node, cloudwatch, new_name):
    namespace, time = new_name(), _minutes_ago(1)
    statistics = {"SampleCount": 2, "Sum": 6, "Minimum": 1, "Maximum": 5}
    datum = {"MetricName": "m", "Timestamp": cbor2.CBORTag(1, int(time.timestamp())), "StatisticValues": statistics}
    for is_indefinite in [False, True]:
        body = cbor2.dumps({"Namespace": namespace, "MetricData": [datum]}, indefinite_containers=is_indefinite)
        response = _post(node.api, body, CBOR, CBOR_PATH + "PutMetricData")
        assert (response.status, response.headers["smithy-protocol"]) == (200, "rpc-v2-cbor")

    members = {"MetricName": "m", "Timestamp": f"{time:%Y-%m-%dT%H%%3A%M%%3A%SZ}", "Dimensions": ""}
    members |= {f"StatisticValues.{name}": float(value) for name, value in statistics.items()}
    form = f"Action=PutMetricData&Version=2010-08-01&Namespace={namespace}"
    form += "".join(f"&MetricData.member.1.{name}={value}" for name, value in members.items())
    response = _post(node.api, gzip.compress(form.encode()), FORM | {"Content-Encoding": "gzip"})
    assert response.status == 200 and _xml(response, "RequestId") == response.headers["x-amzn-requestid"]
    assert _total(cloudwatch, namespace, "m") == 18


def malformed_and_oversized_bodies_are_rejected(node):
    compressed = FORM | {"Content-Encoding": "gzip"}
    for body, headers, expected in [
        (gzip.compress(bytes(20 << 20)), compressed, (413, "RequestEntityTooLarge")),
        (bytes((1 << 20) + 1), FORM, (413, "RequestEntityTooLarge")),
        (b"not gzip", compressed, (400, "MalformedInput")),
        (b"", FORM, (400, "MissingParameter")),
        (b"Action=%00%3C", FORM, (400, "InvalidAction")),
    ]:
        response = _post(node.api, body, headers)
        assert (response.status, _xml(response, "Code")) == expected
    response = _post(node.api, b"{", {"X-Amz-Target": "GraniteServiceVersion20100801.ListMetrics"})
    assert (response.status, response.error()[0]) == (400, "MalformedInput")
    response = _post(node.api, b"\xbf", CBOR, CBOR_PATH + "ListMetrics")
    assert (response.status, cbor2.loads(response.body)["__type"]) == (400, "MalformedInput")


def a_stream_has_metrics_always_and_a_shard_with_enhanced_monitoring(node, cloudwatch, client, stream, shard):
    def total(name, statistic="Sum", **more):
        return _total(cloudwatch, "AWS/Kinesis", name, statistic, StreamName=stream, **more)

    record = {"PartitionKey": "k", "Data": b"ten bytes!"}
    client.put_record(StreamName=stream, **record)
    enabled = ["IncomingBytes", "OutgoingRecords"]
    arn = client.enable_enhanced_monitoring(StreamName=stream, ShardLevelMetrics=enabled)["StreamARN"]
    client.put_records(StreamName=stream, Records=[record] * 3)
    assert len(client.get_records(ShardIterator=reading.iterator(client, stream, shard))["Records"]) == 4
    expected = {
        "IncomingBytes": 44,
        "IncomingRecords": 4,
        "PutRecord.Bytes": 11,
        "PutRecord.Success": 1,
        "PutRecords.Bytes": 33,
        "PutRecords.Success": 1,
        "PutRecords.TotalRecords": 3,
        "PutRecords.SuccessfulRecords": 3,
        "PutRecords.FailedRecords": 0,
        "GetRecords.Bytes": 44,
        "GetRecords.Records": 4,
        "GetRecords.Success": 1,
        "GetRecords.IteratorAgeMilliseconds": 0,
    }
    assert {name: total(name) for name in expected} == expected
    assert [total(f"{call}.Latency", "SampleCount") for call in ["PutRecord", "PutRecords", "GetRecords"]] == [1] * 3
    assert [total(name, ShardId=shard) for name in [*enabled, "IncomingRecords"]] == [33, 4, None]
    labels = f'stream="{stream}",consumer="",metric="IncomingBytes"'
    assert f"\nanabranch_stream_metric_sum{{{labels}}} 44\n" in page(node.api, "/metrics")

    consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName="audit")["Consumer"]["ConsumerARN"]
    start = {"ConsumerARN": consumer, "ShardId": shard, "StartingPosition": {"Type": "TRIM_HORIZON"}}
    events = client.subscribe_to_shard(**start)["EventStream"]
    assert len(next(iter(events))["SubscribeToShardEvent"]["Records"]) == 4
    events.close()
    names = ["SubscribeToShard.Success", "SubscribeToShardEvent.Records", "SubscribeToShardEvent.Bytes"]
    assert [total(name, ConsumerName="audit") for name in names] == [1, 4, 44]
    client.deregister_stream_consumer(ConsumerARN=consumer)

    group = pb.GroupRef(stream={"name": stream}, name="billing")
    events = consumer_groups(node.api).Consume(pb.ConsumeRequest(group=group, worker_name="w"), timeout=60)
    assert len(next(event for event in events if event.HasField("records")).records.records) == 4
    events.cancel()
    assert (total("OutgoingRecords", ShardId=shard), total("GetRecords.Records")) == (8, 8)


def the_deprecated_count_of_put_records_is_served_under_its_own_name(cloudwatch, client, stream):
    client.put_records(StreamName=stream, Records=[{"PartitionKey": "k", "Data": b"x"}] * 7)
    name = "PutRecords.Records"
    metric = {"Namespace": "AWS/Kinesis", "MetricName": name, "Dimensions": _dimensions(StreamName=stream)}
    times = {"StartTime": _minutes_ago(30), "EndTime": _minutes_ago(-30)}

    statistics = cloudwatch.get_metric_statistics(**metric, **times, Period=3600, Statistics=["Sum"])
    assert (statistics["Label"], [point["Sum"] for point in statistics["Datapoints"]]) == (name, [7])
    query = {"Id": "records", "MetricStat": {"Metric": metric, "Period": 3600, "Stat": "Sum"}}
    [result] = cloudwatch.get_metric_data(MetricDataQueries=[query], **times)["MetricDataResults"]
    assert (result["Label"], result["Values"]) == (name, [7])


def a_deleted_consumer_queue_or_stream_leaves_prometheus_but_stays_in_cloudwatch(start_node):
    node = start_node()
    client = clients.kinesis(node.api)
    anabranch = Commands(node.api)
    anabranch.output("stream", "create", "orders", "--on-demand")
    anabranch.output("queue", "create", "jobs", "--stream", "orders", "--from", "start")
    shard = client.put_record(StreamName="orders", PartitionKey="k", Data=b"x")["ShardId"]
    anabranch.output("queue", "receive", "jobs", "--count", 1, "--wait", 20)
    arn = client.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]
    consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName="audit")["Consumer"]["ConsumerARN"]
    start = {"ConsumerARN": consumer, "ShardId": shard, "StartingPosition": {"Type": "LATEST"}}
    client.subscribe_to_shard(**start)["EventStream"].close()

    def wait_for(*names):
        def exported():
            labels = " ".join(re.findall(r"(?m)^anabranch_(?:stream|queue)_metric.*", page(node.api, "/metrics")))
            return set(re.findall(r'(?:stream|consumer|queue)="(\w+)"', labels))

        wait_until(lambda: exported() == set(names), lambda: f"{names} instead of {exported()}")

    wait_for("orders", "jobs", "audit")
    client.deregister_stream_consumer(ConsumerARN=consumer)
    wait_for("orders", "jobs")
    anabranch.output("queue", "delete", "jobs")
    wait_for("orders")
    client.delete_stream(StreamName="orders")
    wait_for()
    assert _total(_client("cloudwatch", node.api), "AWS/Kinesis", "IncomingRecords", StreamName="orders") == 1


def client_metrics_are_valid_prometheus_text(node, cloudwatch, new_name):
    namespace = new_name()
    datum = {"MetricName": 'a"} 1\\', "Dimensions": _dimensions(b="1,c=2"), "Values": [1, 4], "Unit": "Count"}
    cloudwatch.put_metric_data(Namespace=namespace, MetricData=[datum])
    lines = page(node.api, "/metrics").splitlines()
    labels = rf'namespace="{namespace}",metric="a\"}} 1\\",dimensions="b=1%2Cc%3D2",unit="Count"'
    for suffix, value in [("sum", 5), ("count", 2), ("max", 4)]:
        assert f"anabranch_client_metric_{suffix}{{{labels}}} {value}" in lines
    sample = re.compile(r'(\w+(?:\{(?:\w+="(?:[^"\\]|\\["\\n])*",?)*\})?) \S+')
    series = [sample.fullmatch(line)[1] for line in lines if line and not line.startswith("#")]
    assert len(set(series)) == len(series)


def a_node_full_of_client_series_rejects_more_and_still_measures_throttling(own_node):
    cloudwatch, kinesis = _client("cloudwatch", own_node.api, "json"), clients.kinesis(own_node.api)
    data = [{"MetricName": f"{nth:04}", "Value": 1} for nth in range(SERIES_MAX + 1)]
    for first in range(0, SERIES_MAX, 1000):
        cloudwatch.put_metric_data(Namespace="app", MetricData=data[first : first + 1000])
    code, message = _error(cloudwatch.put_metric_data, Namespace="app", MetricData=data[-1:])
    assert code == "LimitExceeded" and f"at most {SERIES_MAX} series" in message
    assert "at most 1000 items" in _error(cloudwatch.put_metric_data, Namespace="app", MetricData=data[:1001])[1]
    cloudwatch.put_metric_data(Namespace="app", MetricData=data[:1])
    pages = cloudwatch.get_paginator("list_metrics").paginate(Namespace="app")
    assert list(pages.search("Metrics[].MetricName")) == [datum["MetricName"] for datum in data[:-1]]

    kinesis.create_stream(StreamName="narrow", ShardCount=1)
    records = [{"PartitionKey": "k", "Data": bytes(1_000_000)}] * 5
    writes = sum(kinesis.put_records(StreamName="narrow", Records=records)["FailedRecordCount"] for _ in range(4))
    iterator = reading.iterator(kinesis, "narrow", "shardId-000000000000")
    with pytest.raises(kinesis.exceptions.ProvisionedThroughputExceededException):
        for _ in range(50):
            kinesis.get_records(ShardIterator=iterator)
    names = ["WriteProvisionedThroughputExceeded", "PutRecords.ThrottledRecords", "ReadProvisionedThroughputExceeded"]
    totals = [_total(cloudwatch, "AWS/Kinesis", name, StreamName="narrow") for name in names]
    assert writes > 0 and totals == [writes, writes, 1]


def any_node_returns_the_metrics_of_all_running_nodes(start_cluster):
    cluster = start_cluster("--no-limits", "--stream", "orders:1")
    members = cluster.running()
    nodes = [_client("cloudwatch", member.api) for member in members]
    for nth, member in enumerate(members):
        data = [{"MetricName": name, "Value": 10**nth} for name in ["shared", f"own-{nth}"]]
        nodes[nth].put_metric_data(Namespace="app", MetricData=data)
        clients.kinesis(member.api).put_record(StreamName="orders", PartitionKey="k", Data=b"")
    for cloudwatch in nodes:
        assert _total(cloudwatch, "app", "shared") == 111
        assert _total(cloudwatch, "AWS/Kinesis", "IncomingRecords", StreamName="orders") == 3
        listed = cloudwatch.list_metrics(Namespace="app")["Metrics"]
        assert [metric["MetricName"] for metric in listed] == ["own-0", "own-1", "own-2", "shared"]
    members[2].kill()
    assert _total(nodes[0], "app", "shared") == 11
    members[2].start()
    wait_until(lambda: _total(nodes[2], "app", "shared") == 11, "the restarted node to reach the others")


def a_server_checks_signatures_and_policies_but_returns_any_users_identity(tmp_path):
    shop, audit = test_policies.SHOP, test_policies.AUDIT
    allow = test_policies._statement("Allow", "cloudwatch:*")
    deny = test_policies._statement("Deny", "cloudwatch:List*")
    server = test_policies._Server(tmp_path)
    server.write_users((shop, ["allow", "deny"]), (audit, []), allow=allow, deny=deny)
    server.start()
    try:
        put = {"Namespace": "app", "MetricData": [{"MetricName": "m", "Value": 1}]}
        for protocol in MEDIA_TYPES:
            allowed = _client("cloudwatch", server.api, protocol, shop)
            allowed.put_metric_data(**put)
            code, message = _error(allowed.list_metrics)
            assert code == "AccessDenied" and "cloudwatch:ListMetrics on resource: * with an explicit deny" in message
        denied = _client("cloudwatch", server.api, signs_with=audit)
        assert _error(denied.put_metric_data, **put)[0] == "AccessDenied"
        assert _total(allowed, "app", "m") == len(MEDIA_TYPES)
        forged = _client("cloudwatch", server.api, signs_with=(shop[0], "wrong"))
        assert _error(forged.put_metric_data, **put)[0] == "SignatureDoesNotMatch"

        identity = _client("sts", server.api, signs_with=audit).get_caller_identity()
        assert (identity["Arn"], identity["UserId"]) == (f"arn:aws:iam::{identity['Account']}:user/audit", "AUDIT")
        unknown = _client("sts", server.api, signs_with=("NOBODY", "any"))
        assert _error(unknown.get_caller_identity)[0] == "InvalidClientTokenId"
    finally:
        server.end()


def sts_returns_the_account_of_the_streams_and_names_an_action_that_it_lacks(node, client, stream):
    sts = _client("sts", node.api)
    arn = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]
    assert sts.get_caller_identity()["Account"] == arn.split(":")[4]
    code, message = _error(sts.get_session_token)
    assert code == "InvalidAction" and "sts:GetSessionToken" in message
