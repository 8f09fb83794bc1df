"""The library's exception and logger."""

import logging

import grpc

log = logging.getLogger("anabranch_client")


class Error(Exception):
    """A failed call or record.

    `code` is the AWS error code, the gRPC status without one, or `TimedOut`, `Closed` or `DuplicateWorkerName`.
    `status` names the gRPC status if a whole call failed. `may_be_stored` marks a record with an unknown outcome.
    """

    def __init__(self, code: str, message: str, status: str | None = None, may_be_stored: bool = False) -> None:
        super().__init__(code, message, status, may_be_stored)
        self.code = code
        self.message = message
        self.status = status
        self.may_be_stored = may_be_stored

    def __str__(self) -> str:
        return f"{self.code}: {self.message}" + (" (the record's outcome is unknown)" if self.may_be_stored else "")


def call_error(error: grpc.RpcError) -> Error:
    status = error.code().name
    return Error(dict(error.trailing_metadata() or ()).get("anabranch-error-code", status), error.details(), status)
