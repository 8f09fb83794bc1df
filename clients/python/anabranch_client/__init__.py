"""A producer and a consumer group worker for Anabranch. Other calls use the stubs in `anabranch_client.v1`."""

from ._client import Client
from ._credentials import Credentials
from ._errors import Error
from ._producer import Producer
from ._records import Gap, Record
from ._result import Stored
from ._worker import Worker

__all__ = ["Client", "Credentials", "Error", "Gap", "Producer", "Record", "Stored", "Worker"]
