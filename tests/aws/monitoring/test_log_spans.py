"""A log line names its request, although the span is created only for that line."""

import json

import pytest
from clients import kinesis

# A debug level for any target makes the node create all spans in advance.
FILTERS = ["info,openraft=error", "info,openraft=error,anabranch_s3=debug"]


def _warning_and_request_id(start_node, capfd, *arguments):
    node = start_node("--stream", "orders:1", *arguments)
    client = kinesis(node.api)
    arn = client.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]
    role = f"arn:aws:iam::{arn.split(':')[4]}:role/absent"
    statement = {"Effect": "Allow", "Principal": {"AWS": role}, "Action": "kinesis:PutRecord", "Resource": arn}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    response = client.put_resource_policy(ResourceARN=arn, Policy=policy)
    node.stop()

    [warning] = [line for line in capfd.readouterr().err.splitlines() if "resource policy: " in line]
    return warning, response["ResponseMetadata"]["RequestId"]


@pytest.mark.parametrize("log_filter", FILTERS)
def a_warning_names_its_task_and_its_request(start_node, capfd, log_filter):
    warning, request_id = _warning_and_request_id(start_node, capfd, "--log-filter", log_filter)
    assert 'WARN task{name="' in warning
    assert f'"}}:aws_request{{request_id={request_id} operation="PutResourcePolicy"}}: ' in warning


def a_warning_in_json_names_them_too(start_node, capfd):
    warning, request_id = _warning_and_request_id(start_node, capfd, "--log-filter", FILTERS[0], "--log-format", "json")
    line = json.loads(warning)
    assert line["span"] == {"name": "aws_request", "request_id": request_id, "operation": "PutResourcePolicy"}
    assert line["spans"][1:] == [line["span"]]
