"""These tests need a Kubernetes cluster. docs/internals/testing.md describes how to run them."""

import os

import pytest
from release import Release

SETTINGS = {
    "ANABRANCH_TEST_KUBECONFIG": "the kubeconfig file of a cluster for tests",
    "ANABRANCH_TEST_IMAGE": "an image that its nodes have, as NAME:TAG",
}


@pytest.fixture(params=["combined", "separate"])
def release(request):
    """A release that is not installed yet. It never uses the default kubeconfig, because the tests drain a node."""
    for name, meaning in SETTINGS.items():
        if not os.environ.get(name):
            pytest.fail(f"set {name} to {meaning}", pytrace=False)
    fixed_name = getattr(request.module, "RELEASE_NAME", None)
    release = Release(*(os.environ[name] for name in SETTINGS), topology=request.param, name=fixed_name)
    release.create_namespace()
    yield release
    if getattr(request.node, "has_failed", False):
        release.print_diagnostics()
    release.delete_policies()
    release.kubectl("delete", "namespace", release.namespace)
