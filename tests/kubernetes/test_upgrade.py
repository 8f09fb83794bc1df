"""A release under load is upgraded, rolled back and scaled, each within Helm's default timeout."""

import json
import socket
import ssl
from urllib.parse import urlsplit

import programs
from authorities import Authority
from release import wait
from test_delivery import STREAMS, _load


def _wait_for_image(release, image):
    def images():
        return {pod["spec"]["containers"][0]["image"] for pod in release.pods().values()}

    wait(lambda: images() == {"{repository}:{tag}".format(**image)}, lambda: f"{image}, not {images()}")
    release.wait_healthy()


def the_last_release_is_upgraded_rolled_back_upgraded_again_and_scaled_from_3_to_6_to_3(release):
    chart = programs.setting("ANABRANCH_TEST_RELEASE_CHART", "the chart of the last release")
    repository, tag = programs.setting("ANABRANCH_TEST_RELEASE_IMAGE", "the image of the last release").rsplit(":", 1)
    old = {"repository": repository, "tag": tag}
    new = release.values["image"]
    reusing = ["upgrade", release.name, programs.CHART, "--reuse-values", f"--set-json=image={json.dumps(new)}"]
    steps = [
        ("upgrade", new, lambda: release.helm(*reusing, "--wait")),
        ("roll back", old, lambda: release.helm("rollback", release.name, "--wait")),
        ("upgrade only the chart", old, lambda: release.apply(image=old)),
        ("upgrade again", new, lambda: release.apply(image=new)),
        ("scale out", new, lambda: release.apply(replicas=6)),
        ("spread the groups", new, lambda: release.wait_for_work_on(3, 4, 5)),
        ("scale in", new, lambda: release.apply(replicas=3)),
    ]

    release.apply(chart=chart, image=old, streams=STREAMS)
    with _load(release) as writers:
        for name, image, step in steps:
            print(f"{name}, after {len(writers.acknowledged)} records", flush=True)
            step()
            _wait_for_image(release, image)
            assert not writers.take_errors(), name


def a_running_release_switches_to_a_certificate_that_names_only_a_public_host(release, tmp_path):
    host = "streams.example.com"
    authority = Authority(tmp_path, "ca")
    certificate, key = authority.issue(tmp_path / "tls", f"DNS:{host}", usages="serverAuth")
    files = {"tls.crt": certificate, "tls.key": key, "ca.crt": authority.certificate}
    release.kubectl("create", "secret", "generic", "own", *(f"--from-file={name}={at}" for name, at in files.items()))

    release.apply(streams=STREAMS)
    with _load(release):
        release.apply(tls={"clientSecret": "own", "clientName": host})
    release.helm("test", release.name)

    url = urlsplit(release.endpoint("tls"))
    context = ssl.create_default_context(cafile=authority.certificate)
    with context.wrap_socket(socket.create_connection((url.hostname, url.port)), server_hostname=host) as connection:
        assert connection.getpeercert()["subjectAltName"] == (("DNS", host),)


def one_replica_grows_to_three(release):
    def voters():
        groups = json.loads(release.anabranch("group", "ls", "--output=json"))["groups"]
        return {sum(replica["state"] == "voter" for replica in group["replicas"]) for group in groups}

    release.apply(replicas=1, streams=STREAMS)
    with _load(release):
        release.apply(replicas=3)
        release.wait_healthy()
        wait(lambda: voters() == {3}, lambda: f"three voters in every group, not {voters()}")
