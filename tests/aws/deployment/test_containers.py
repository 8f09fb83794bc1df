"""The image, built from the binary under test, and the compose file. The Docker daemon must run on this machine."""

import json
import os
import resource
import secrets
import shutil

import node as nodes
import programs
import pytest
import reading
import traffic

DEPLOY = programs.ROOT / "deploy"
LICENCES = ["LICENSE", "NOTICE"]


@pytest.fixture(scope="module")
def docker():
    """Runs `docker` against the named daemon, never the default one."""
    host = programs.setting("ANABRANCH_TEST_DOCKER_HOST", "a Docker daemon for tests, such as unix:///run/docker.sock")
    environment = {name: value for name, value in os.environ.items() if name != "DOCKER_CONTEXT"}
    environment |= {"DOCKER_HOST": host, "DOCKER_BUILDKIT": "1"}

    def run(*arguments, check=True, **variables):
        return programs.run("docker", *arguments, env=environment | variables, check=check)

    return run


@pytest.fixture(scope="module")
def image(docker, tmp_path_factory):
    name = f"anabranch-test:{secrets.token_hex(4)}"
    context = tmp_path_factory.mktemp("context")
    shutil.copy(nodes.binary(), context / "anabranch")
    for file in LICENCES:
        shutil.copy(programs.ROOT / file, context)
    arguments = ["--build-arg", "BINARY=prebuilt"]
    if base := os.environ.get("ANABRANCH_TEST_BASE_IMAGE"):
        arguments += ["--build-arg", f"BASE_IMAGE={base}"]
    docker("build", "--file", DEPLOY / "Dockerfile", "--tag", name, *arguments, context)
    yield name
    docker("image", "rm", name)


def the_image_runs_the_binary_without_root_and_has_no_shell(docker, image):
    assert docker("run", "--rm", image, "--version").stdout == programs.run(nodes.binary(), "--version").stdout
    assert docker("image", "inspect", "--format", "{{.Config.User}}", image).stdout.strip() == "65532:65532"
    shell = docker("run", "--rm", "--entrypoint", "/bin/sh", image, "-c", "true", check=False)
    assert shell.returncode != 0 and "no such file" in shell.stderr


def the_image_has_its_licences_and_is_labelled_with_its_version(docker, image, tmp_path):
    labels = json.loads(docker("image", "inspect", "--format", "{{json .Config.Labels}}", image).stdout)
    assert labels["org.opencontainers.image.version"] == programs.run(nodes.binary(), "--version").stdout.split()[1]
    container = docker("create", image).stdout.strip()
    try:
        docker("cp", f"{container}:/usr/share/doc/anabranch/.", tmp_path)
    finally:
        docker("rm", "--volumes", container)
    for file in LICENCES:
        assert (tmp_path / file).read_text() == (programs.ROOT / file).read_text()


def the_data_directory_of_the_image_is_a_volume(docker, image):
    volumes = json.loads(docker("image", "inspect", "--format", "{{json .Config.Volumes}}", image).stdout)
    assert list(volumes) == ["/var/lib/anabranch"]


def the_compose_cluster_serves_a_record_and_keeps_it_in_its_volumes(docker, image):
    keys = ("admin", secrets.token_hex(32))
    variables = {"IMAGE": image, "ADMIN_SECRET_KEY": keys[1], "CLUSTER_SECRET": secrets.token_hex(32)}
    variables |= {f"NODE_{number}_PORT": "0" for number in (1, 2, 3)}
    variables["OPEN_FILES"] = str(min(32768, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    project = f"anabranch-test-{secrets.token_hex(4)}"

    def compose(*arguments):
        command = ["compose", "--file", DEPLOY / "compose.yaml", "--project-name", project, *arguments]
        return docker(*command, **variables).stdout

    def client(service):
        return traffic.default_client(f"http://{compose('port', service, '4567').strip()}", keys)

    def stored(service):
        [records] = reading.stream_to_tip(client(service), "greetings").values()
        return [record["Data"] for record in records]

    try:
        compose("up", "--wait")
        client("node-1").create_stream(StreamName="greetings", ShardCount=1)
        client("node-2").put_record(StreamName="greetings", PartitionKey="k", Data=b"hello")
        assert stored("node-3") == [b"hello"]
        compose("down")
        compose("up", "--wait")
        assert stored("node-1") == [b"hello"]
    finally:
        # pytest shows this if the test fails.
        print(compose("logs", "--tail", "100"))
        compose("down", "--volumes")
