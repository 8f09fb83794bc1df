"""Fixtures: the clients' projects, and nodes for them."""

import base64
import json
import os
import uuid

import clients
import projects
import pytest
from node import Node, binary

# A folder with providers, for machines that do not reach Terraform's registry.
PROVIDERS = "ANABRANCH_TERRAFORM_PROVIDERS"
# What `terraform init` says when it does not reach the registry, or the place where a provider lies.
NOT_REACHED = ("could not connect to ", "could not query provider registry for ", 'Get "https://')


@pytest.fixture(params=projects.ALL, ids=lambda project: project.name)
def project(request):
    """Every client's project, built."""
    request.param.build()
    return request.param


@pytest.fixture
def terraform():
    """Terraform's project with its provider, and without what an earlier test has made. Where Terraform is missing, or
    its registry cannot be reached and no folder is named, the test is skipped."""
    project = projects.TERRAFORM
    project.build()
    for state in project.folder().glob("terraform.tfstate*"):
        state.unlink()
    providers = os.environ.get(PROVIDERS)
    command = "terraform init -input=false -no-color" + (f" -plugin-dir={providers}" if providers else "")
    done = project.finish(command, os.environ, projects.BUILD_SECONDS_MAX)
    # It breaks lines anywhere.
    reason = " ".join(done.stderr.partition("Error: ")[2].split())
    if done.returncode != 0 and not providers and any(text in reason for text in NOT_REACHED):
        pytest.skip(f"terraform: {PROVIDERS} names no folder, and no provider can be reached: {reason[:300]}")
    assert done.returncode == 0, done.stderr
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
            "AWS_ACCESS_KEY_ID": clients.ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY,
            "AWS_REGION": clients.REGION,
            "AWS_DEFAULT_REGION": clients.REGION,
            # Nothing of this machine's user.
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }

    return variables
