"""The endpoints of a client that names none, and the address of an endpoint."""

import ipaddress
import re

from ._credentials import variable

_DEFAULT = "http://127.0.0.1:4567"
_DEFAULT_SPELLINGS = re.compile(r"http://(127\.0\.0\.1|localhost|\[::1\]):4567/*", re.IGNORECASE)


def from_variables() -> str:
    """Rejects the default if another variable shows that the program is meant for a different cluster."""
    if endpoints := variable("ANABRANCH_ENDPOINT"):
        return endpoints
    remedy = "set ANABRANCH_ENDPOINT, or pass the endpoints to the Client"
    if profile := variable("ANABRANCH_PROFILE"):
        raise ValueError(
            f"the library reads no profiles, and would use {_DEFAULT} despite ANABRANCH_PROFILE={profile}: {remedy}"
        )

    name = "AWS_ENDPOINT_URL_KINESIS" if variable("AWS_ENDPOINT_URL_KINESIS") else "AWS_ENDPOINT_URL"
    url = "" if variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS").lower() == "true" else variable(name)
    if url and not _DEFAULT_SPELLINGS.fullmatch(url):
        raise ValueError(f"the library would use {_DEFAULT} despite {name}={url}: {remedy}")
    return _DEFAULT


def address(endpoint: str) -> str:
    """Its host and port."""
    parts = re.fullmatch(r"(https?://)?([\w.-]+|\[[\w:.]+\])(?::(\d+))?/?", endpoint)
    if not parts or int(parts[3] or 0) > 65535:
        raise ValueError(f"the endpoint {endpoint!r} must be a URL such as https://node-1:4568")
    return f"{parts[2]}:{parts[3] or (443 if parts[1] == 'https://' else 80)}"


def is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"
