"""A cluster of `anabranch server` with TLS ports."""

from pathlib import Path

import servers
from cluster import free_address


def start_with_tls(cluster, bundle):
    """Returns three servers by their TLS addresses, and writes their self-signed certificates to `bundle`."""
    members = servers.of_one_list(cluster, {number: (free_address(), free_address(), []) for number in (1, 2, 3)})
    nodes = {free_address(): member for member in members.values()}
    for address, member in nodes.items():
        config = Path(member.start_command[-1])
        config.write_text(f'tls_listen = "{address}"\n{config.read_text()}')
    servers.start(cluster, list(nodes.values()))
    cluster.wait_settled()
    bundle.write_text("".join((member.data / "tls/self-signed.crt").read_text() for member in nodes.values()))
    return {f"https://{address}": member for address, member in nodes.items()}
