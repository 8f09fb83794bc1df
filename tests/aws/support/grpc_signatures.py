"""Signs gRPC calls with the tests' access key."""

import clients
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials


def signature(api, method):
    """The metadata for a method's path at a node's `http://` endpoint."""
    request = AWSRequest("POST", api + method, {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"})
    SigV4Auth(Credentials(clients.ACCESS_KEY, clients.SECRET_KEY), "kinesis", clients.REGION).add_auth(request)
    return [(name.lower(), value) for name, value in request.headers.items()]
