"""Access keys, and the metadata that authenticates a call."""

import base64
import hashlib
import hmac
import os
import re
import time
from dataclasses import dataclass, field

# A variable that was filled from a file can have its byte order mark and line end.
_PADDING = "\ufeff \t\r\n"


def variable(name: str) -> str:
    return os.environ.get(name, "").strip(_PADDING)


@dataclass(frozen=True)
class Credentials:
    """An access key. Only a temporary one has a session token."""

    access_key: str
    secret_key: str = field(repr=False)
    session_token: str = field(default="", repr=False)

    def __post_init__(self) -> None:
        for name, value in vars(self).items():
            object.__setattr__(self, name, (value or "").strip(_PADDING))
        if not self.access_key or not self.secret_key:
            raise ValueError("credentials need both keys: pass or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
        if not re.fullmatch("[!-~]+", self.access_key + self.session_token):
            raise ValueError("the access key and the session token must be printable ASCII without spaces")


def from_environment() -> Credentials | None:
    keys = variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")
    return Credentials(*keys, variable("AWS_SESSION_TOKEN")) if any(keys) else None


def _token(keys: Credentials) -> dict[str, str]:
    # With a permanent key, a token is a leftover of an earlier session.
    return {"x-amz-security-token": keys.session_token} if keys.access_key.startswith("ASIA") else {}


def basic(keys: Credentials) -> dict[str, str]:
    encoded = base64.b64encode(f"{keys.access_key}:{keys.secret_key}".encode()).decode()
    return {"authorization": f"Basic {encoded}"} | _token(keys)


def signed(keys: Credentials, region: str, host: str, method: str) -> dict[str, str]:
    """AWS Signature Version 4, without the body."""
    date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    metadata = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": date} | _token(keys)
    names = ";".join(["host", *metadata])
    lines = "".join(f"{name}:{value}\n" for name, value in metadata.items())
    request = f"POST\n{method}\n\nhost:{host}\n{lines}\n{names}\nUNSIGNED-PAYLOAD"

    scope = f"{date[:8]}/{region}/kinesis/aws4_request"
    text = f"AWS4-HMAC-SHA256\n{date}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
    digest = f"AWS4{keys.secret_key}".encode()
    for part in [*scope.split("/"), text]:
        digest = hmac.digest(digest, part.encode(), "sha256")
    fields = f"Credential={keys.access_key}/{scope}, SignedHeaders={names}, Signature={digest.hex()}"
    return metadata | {"authorization": f"AWS4-HMAC-SHA256 {fields}"}
