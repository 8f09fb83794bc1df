"""Lease tables as KCL leaves them, without a worker."""

import boto3
import clients
from botocore.config import Config

FIRST_SHARD = "shardId-000000000000"
STREAM_TAG = "aws:anabranch:stream"


class LeaseTable:
    def __init__(self, api: str, name: str) -> None:
        self.name = name
        self.connect(api)
        self.tables.create_table(
            TableName=name,
            KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )

    def connect(self, api: str) -> None:
        self.tables = boto3.client(
            "dynamodb",
            endpoint_url=api,
            region_name=clients.REGION,
            aws_access_key_id=clients.ACCESS_KEY,
            aws_secret_access_key=clients.SECRET_KEY,
            config=Config(retries={"mode": "standard", "total_max_attempts": 5}),
        )

    def checkpoint(self, position: str, key: str = FIRST_SHARD) -> LeaseTable:
        """`position` is a sequence number, or a word such as TRIM_HORIZON."""
        item = {"leaseKey": key, "checkpoint": position, "leaseOwner": "worker"}
        self.tables.put_item(TableName=self.name, Item={name: {"S": value} for name, value in item.items()})
        return self

    def stored_stream(self) -> str | None:
        tags = self.tables.list_tags_of_resource(ResourceArn=self._arn())["Tags"]
        return next((str(tag["Value"]) for tag in tags if tag["Key"] == STREAM_TAG), None)

    def store_stream(self, stream: str) -> None:
        self.tables.tag_resource(ResourceArn=self._arn(), Tags=[{"Key": STREAM_TAG, "Value": stream}])

    def _arn(self) -> str:
        return str(self.tables.describe_table(TableName=self.name)["Table"]["TableArn"])

    def delete(self) -> None:
        self.tables.delete_table(TableName=self.name)
