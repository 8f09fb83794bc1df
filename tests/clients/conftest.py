"""Fixtures: the clients' projects, and nodes for them."""

import base64
import json
import os
import shutil
import uuid

import clients
import programs
import projects
import pytest
from node import Node, binary


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Keeps tests in one process if they write to one project's folder, or share a file's node."""
    for item in items:
        if "terraform" in item.fixturenames:
            item.add_marker(pytest.mark.xdist_group("terraform"))
        elif "shared_node" in item.fixturenames:
            item.add_marker(pytest.mark.xdist_group(item.path.stem))
        elif hasattr(item, "callspec") and "project" in item.callspec.params:
            item.add_marker(pytest.mark.xdist_group(item.callspec.params["project"].name))


@pytest.fixture(params=projects.ALL, ids=lambda project: project.name)
def project(request):
    """Every client's project, built."""
    request.param.build()
    return request.param


@pytest.fixture
def terraform(tmp_path, monkeypatch):
    """The Terraform example without state, initialized by OpenTofu from a local copy of the provider."""
    monkeypatch.setenv("PATH", os.path.dirname(programs.tofu()), prepend=os.pathsep)
    project = projects.TERRAFORM
    project.build()
    for state in project.folder().glob("terraform.tfstate*"):
        state.unlink()
    shutil.rmtree(project.folder() / ".terraform", ignore_errors=True)
    # The package has Terraform's layout, and OpenTofu has another default registry.
    plugins = tmp_path / "plugins"
    shutil.copytree(programs.aws_provider(), plugins / "registry.opentofu.org", copy_function=os.symlink)
    project.run(f"tofu init -input=false -no-color -plugin-dir={plugins}", {})
    return project


class Server(Node):
    """`anabranch server` for one access key. Unlike `anabranch dev` it verifies signatures in full, and each SDK signs
    in a way of its own."""

    def __init__(self, data_dir, limits):
        super().__init__(data_dir)
        self.limits = limits

    def command(self):
        config, keys = self.data_dir.with_suffix(".toml"), self.data_dir.with_suffix(".keys")
        secret = base64.b64encode(os.urandom(32)).decode()
        keys.write_text(f"anabranch-keys 1\nkey {uuid.uuid4()} enabled {secret} alias/aws/kinesis\n")
        config.write_text(
            f"""
data_dir = {json.dumps(str(self.data_dir))}
listen = "127.0.0.1:0"
tls_listen = "127.0.0.1:0"
limits = "{self.limits}"
call_limits = "off"
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]

[encryption]
key_file = {json.dumps(str(keys))}
"""
        )
        return [binary(), "server", "--bootstrap", "--config", str(config)]


@pytest.fixture
def start_node(tmp_path):
    """Starts nodes that end with their test. Their shards have the limits of AWS, or none where they are `off`."""
    nodes = []

    def start(limits="aws"):
        nodes.append(Server(tmp_path / f"node-{len(nodes)}", limits))
        return nodes[-1].start()

    yield start
    for node in nodes:
        node.end()


@pytest.fixture
def node(tmp_path):
    """A development node, which accepts unsigned calls."""
    started = Node(tmp_path / "node", "--no-limits").start()
    yield started
    started.end()


@pytest.fixture(scope="module")
def shared_node(tmp_path_factory):
    """One node for all tests of a file."""
    node = Server(tmp_path_factory.mktemp("shared") / "node", "aws").start()
    yield node
    node.end()


@pytest.fixture
def environment():
    """What examples/README.md tells users to set, for a node."""

    def variables(node):
        return {
            "AWS_ENDPOINT_URL_KINESIS": node.api,
            "TF_VAR_endpoint": node.api,
            "AWS_ACCESS_KEY_ID": clients.ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY,
            "AWS_REGION": clients.REGION,
            "AWS_DEFAULT_REGION": clients.REGION,
            "AWS_EC2_METADATA_DISABLED": "true",
            # Nothing of this machine's user.
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }

    return variables
