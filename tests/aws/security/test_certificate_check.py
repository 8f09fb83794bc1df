"""`config check` names a certificate that peers reject, and fails only if the nodes could not connect."""

import subprocess

import pytest
from authorities import Authority
from cluster import wait_until
from data_commands import Commands


@pytest.mark.parametrize(
    ("certificate", "keys", "code", "text"),
    [
        ({}, {}, 0, None),
        ({"names": "DNS:a.test"}, {}, 0, None),
        ({"usages": "serverAuth"}, {}, 2, "clientAuth"),
        ({"names": "DNS:b.test"}, {}, 2, "advertised host"),
        ({}, {"cluster_tls_authority": "other.crt"}, 2, "UnknownIssuer"),
        ({"usages": "serverAuth"}, {"cluster_tls_mode": "accept"}, 0, "clientAuth"),
        ({"usages": "serverAuth"}, {"cluster_nodes": "a.test:4569"}, 0, "clientAuth"),
        ({"usages": "serverAuth"}, {"cluster_advertise_peer": "hook.test:4569"}, 2, "clientAuth"),
        ({"names": "DNS:a.test,DNS:b.test"}, {"cluster_advertise_peer": "hook.test:4569"}, 0, "advertised host"),
    ],
)
def a_rejected_certificate_is_named(tmp_path, monkeypatch, certificate, keys, code, text):
    monkeypatch.chdir(tmp_path)
    Authority(tmp_path, "ca").issue(tmp_path / "node", **certificate)
    Authority(tmp_path, "other")
    settings = {
        "data_dir": "data",
        "listen": "0.0.0.0:4567",
        "tls_listen": "0.0.0.0:4568",
        "require_tls": "true",
        "access_key": "admin",
        "secret_key": "a-secret-for-a-test",
        "cluster_peer_listen": "127.0.0.1:4569",
        "cluster_advertise_peer": "a.test:4569",
        "cluster_nodes": "a.test:4569,b.test:4569",
        "cluster_tls_certificate": "node.crt",
        "cluster_tls_key": "node.key",
        "cluster_tls_authority": "ca.crt",
    }
    variables = {f"ANABRANCH_SERVER_{key.upper()}": value for key, value in (settings | keys).items()}

    printed = Commands("", ANABRANCH_SECRET="s" * 32, **variables).error("config", "check", code=code)

    assert text in printed if text else "cluster.tls" not in printed
    assert "can read every record" not in printed


def an_expired_certificate_for_clients_gets_a_warning(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    certificate, key = Authority(tmp_path, "ca").issue(tmp_path / "node")
    settings = {"data_dir": "data", "tls_listen": "127.0.0.1:4568", "tls_certificate": certificate, "tls_key": key}
    settings |= {"listen": "127.0.0.1:4567", "access_key": "admin", "secret_key": "a-secret-for-a-test"}
    commands = Commands("", **{f"ANABRANCH_SERVER_{name.upper()}": str(value) for name, value in settings.items()})
    assert "expired" not in commands.error("config", "check", code=0)

    certificate.write_bytes(subprocess.check_output(["openssl", "x509", "-in", certificate, "-key", key, "-days", "0"]))
    # A certificate is valid throughout its last second.
    wait_until(lambda: "tls.certificate expired at" in commands.error("config", "check", code=0), "the warning")
