"""The variables of the AWS SDKs that the S3 client reads."""

import hashlib
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import distant_store
import pytest
import tiered
from data_commands import Commands

KEYS = {"ANABRANCH_S3_ACCESS_KEY_ID": "key", "ANABRANCH_S3_SECRET_ACCESS_KEY": "secret"}
FALLBACK = "without AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE, so the AWS credentials come from the machine's role"


class _Recorder(BaseHTTPRequestHandler):
    def do_PUT(self):
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.puts.append(self)
        self.send_error(403)


@pytest.fixture
def mock():
    with HTTPServer(("127.0.0.1", 0), _Recorder) as server:
        server.puts = []
        server.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def _back_up(node, mock, code=1, **variables):
    return Commands(node.api, **variables).error(
        "backup", "create", "s3://bucket", "--s3-endpoint", mock.url, code=code
    )


@pytest.mark.parametrize("value", ["when_required", "WHEN_REQUIRED"])
def a_put_without_optional_checksums_still_signs_its_body(node, mock, value):
    _back_up(node, mock, AWS_REQUEST_CHECKSUM_CALCULATION=value, **KEYS)
    put = mock.puts[0]
    assert "checksum" not in str(put.headers).lower()
    assert put.headers["x-amz-content-sha256"] == hashlib.sha256(put.body).hexdigest()


def an_unknown_checksum_setting_is_ignored(node, mock):
    _back_up(node, mock, AWS_REQUEST_CHECKSUM_CALCULATION="never", **KEYS)
    [put] = mock.puts
    assert put.headers["x-amz-checksum-sha256"]


@pytest.mark.parametrize(("needs_checksums", "status"), [(True, 400), (True, 403), (False, 400)])
def a_backup_and_the_tier_send_checksums_only_to_a_store_that_requires_them(
    start_node, tmp_path, monkeypatch, needs_checksums, status
):
    def do_put(request):
        if ("x-amz-sdk-checksum-algorithm" in request.headers) == needs_checksums:
            return accept(request)
        request.body()
        rejected.append(request.path.split("/")[2])
        return request.respond(status)

    rejected = []
    accept = distant_store._Handler.do_PUT
    monkeypatch.setattr(distant_store._Handler, "do_PUT", do_put)
    with distant_store.distant_store(tmp_path / "store", lambda: 0) as store:
        store["AWS_REQUEST_CHECKSUM_CALCULATION"] = "when_required"
        node = start_node("--tier=s3://backups/tier", tiered.LOCAL, "--stream=orders:1", environment=store)
        tiered.put_object(node.api, "orders")
        assert ("tier" in rejected) == needs_checksums
        rejected.clear()

        records = tiered.put_object(node.api, "orders")
        Commands(node.api, **store).output("backup", "create", "s3://backups/saved")
        assert tiered.read(node.api, "orders").items() > records.items()
        assert rejected == (["saved"] if needs_checksums else []), "a process learns it from its first put"
        node.stop()


def _half_configured(mock):
    # The proxy keeps requests from the real metadata address, even if the endpoint is ignored.
    proxy = {"http_proxy": mock.url, "HTTP_PROXY": mock.url, "no_proxy": "127.0.0.1", "NO_PROXY": "127.0.0.1"}
    return proxy | {
        "ANABRANCH_S3_INSTANCE_CREDENTIALS": "true",
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": f"{mock.url}/metadata/",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{mock.url}/container",
    }


def a_backup_with_half_of_a_credential_source_names_the_one_that_it_uses(node, mock):
    assert _back_up(node, mock, **_half_configured(mock)).count(FALLBACK) == 1
    assert {put.path for put in mock.puts} == {"/metadata/latest/api/token"}
    assert FALLBACK not in _back_up(node, mock, **_half_configured(mock), **KEYS)


def a_node_with_half_of_a_credential_source_warns_at_its_start(capfd, start_node, mock):
    start_node(f"--s3-endpoint={mock.url}", environment=_half_configured(mock)).stop()
    assert capfd.readouterr().err.count(FALLBACK) == 1
