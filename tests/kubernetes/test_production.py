"""A release with the values for production keeps each record once through its whole life."""

import contextlib
import socket
import ssl
import time

import programs
import pytest
import reading
import restorable
import tls_relay
import traffic
from authorities import Authority
from data_commands import Commands
from node import Node
from production_site import HOST, Site
from release import wait
from seaweed import Seaweed

RELEASE_NAME = "anabranch"
STREAM = "orders"
BACKUPS = "s3://backups/production"


@pytest.fixture
def store(tmp_path):
    with Seaweed(tmp_path / "store") as store:
        yield store


@pytest.fixture
def site(store, release, tmp_path, monkeypatch):
    address = programs.setting("ANABRANCH_TEST_HOST_ADDRESS", "the IP address at which the pods reach this machine")
    files = Authority(tmp_path, "store-ca").issue(tmp_path / "relay", f"IP:{address}")
    with tls_relay.serve(address, files, store.ports["s3.port"]) as url:
        site = Site(release, tmp_path, url)
        (tmp_path / "both.crt").write_text("".join(one.certificate.read_text() for one in site.authorities))
        monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "both.crt"))
        yield site


def _endpoint(site, monkeypatch):
    """Makes the certificate's host name lead to the Service."""
    address, port = site.address()
    resolve = socket.getaddrinfo

    def resolve_own(host, *rest, **options):
        return resolve(address if host == HOST else host, *rest, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_own)
    return f"https://{HOST}:{port}"


def _put_a_record(site):
    script = site.blocks("4. Put a record").replace("localhost:4568", "{}:{}".format(*site.address()))
    assert site.shell(f"SHOP_SECRET={site.keys()[1]}\n{script}").startswith("hello\n")


def _change_the_certificate(site):
    pods = site.release.uids()
    site.issue(1)
    site.follow("Change the clients' certificate")
    context = ssl.create_default_context(cafile=site.authorities[1].certificate)
    address = site.address()

    def serves_it():
        with contextlib.suppress(ssl.SSLCertVerificationError), socket.create_connection(address) as connection:
            context.wrap_socket(connection, server_hostname=HOST).close()
            return True

    # The Service chooses a pod at random.
    wait(lambda: all(serves_it() for _ in range(30)), lambda: "the new certificate")
    assert site.release.uids() == pods


def _change_the_admin_key(site):
    before = site.release.secret("anabranch-keys")["secret-key"]
    site.follow("Change the admin's key")
    assert site.release.secret("anabranch-keys")["secret-key"] != before


def _scale_out(site):
    site.install(replicas=6)
    site.release.wait_for_work_on(3, 4, 5)


def _scale_in(site):
    site.install(replicas=3)


def _wait_for_backup(store, records):
    def newest():
        backups = Commands("", **store.variables()).json("backup", "ls", BACKUPS)["backups"]
        return max(backups, key=lambda backup: backup["id"], default={"records": 0})

    wait(lambda: newest()["records"] >= records, lambda: f"{records} records in {newest()}")


def _restored(site, store):
    node = Node(site.folder / "restored", "--no-limits", f"--key-file={site.folder / 'master-keys'}").start()
    try:
        Commands(node.api, **store.variables()).output("backup", "restore", BACKUPS, restorable.DRILL)
        return restorable.served(node.api)[STREAM]
    finally:
        node.end()


@pytest.mark.parametrize("release", ["combined"], indirect=True)
def no_record_is_lost_or_doubled_and_the_last_backup_restores(site, store, release, monkeypatch):
    started = time.monotonic()
    site.follow("1. Create the Secrets")
    site.install()
    assert len({node["zone"] for node in release.nodes()}) == 3
    _put_a_record(site)

    endpoint = _endpoint(site, monkeypatch)
    admin = traffic.default_client(endpoint, ("admin", release.secret("anabranch-keys")["secret-key"]))
    release.anabranch("stream", "retention", STREAM, "--local=10s")
    admin.start_stream_encryption(StreamName=STREAM, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    with traffic.Writers(endpoint, site.keys(), STREAM) as writers:
        for step in (_change_the_certificate, _change_the_admin_key, _scale_out, _scale_in):
            print(f"[{time.monotonic() - started:4.0f} s] {step.__name__}", flush=True)
            step(site)
            release.wait_healthy()
            assert not writers.take_errors()
            _wait_for_backup(store, len(writers.acknowledged))

    print(f"[{time.monotonic() - started:4.0f} s] uninstall, after {len(writers.acknowledged)} records", flush=True)
    release.helm("uninstall", release.name, "--wait")
    wait(lambda: not release.pods(), lambda: "the end of the pods")
    site.install()
    client = traffic.default_client(_endpoint(site, monkeypatch), site.keys())
    client.put_record(StreamName=STREAM, PartitionKey="last", Data="record")

    stored = reading.stream_to_tip(client, STREAM)
    records = [record for shard in stored.values() for record in shard]
    lines = [f"{one['PartitionKey']} {one['Data'].decode()}" for one in records if one["Data"] != b"hello"]
    assert sorted(lines) == sorted([*writers.acknowledged, "last record"])
    assert any(key.startswith("records/production/") and size > 1_000 for key, size in store.objects().items())
    release.anabranch("group", "verify")
    _wait_for_backup(store, len(records))
    assert _restored(site, store) == stored
