"""The chart's hook, run as Helm renders it, against processes that stand in for the pods."""

import contextlib
import json
import subprocess

import clients
import cluster as clusters
import node as nodes
import operators
import programs
import pytest
from cluster import wait_until
from deployment.test_chart import OWN_SECRETS, _config_maps, _job, _render, _variables
from deployment.test_roles import STREAM, Fleet, _put, _read

PODS = [f"anabranch-{ordinal}" for ordinal in range(4)]
LAST = PODS[3]
NEW_CONFIG = {"limits": "off"}
# A node that is removed before it has polled its peers exits without a request.
SETTLED_SECONDS = 12


class Release(Fleet):
    """An installed release with one record."""

    def __init__(self, cluster, replicas):
        super().__init__(cluster, dict.fromkeys(PODS[:replicas], "gateway,metadata,storage"))
        self.values = OWN_SECRETS | {"replicas": replicas}
        self.keys = {"access-key": clients.ACCESS_KEY, "secret-key": clients.SECRET_KEY}
        self.api = self.nodes[PODS[1]].api
        self.wait_ready()
        clients.kinesis(self.api).create_stream(StreamName=STREAM, ShardCount=1)
        self.records = [_put(self.api)]
        self.check_healthy()

    @contextlib.contextmanager
    def start_hook(self, binary=None, **changes):
        """The hook of an upgrade or a rollback to these values. The end of the block kills it."""
        objects = _render(self.values | {"scaleInTimeoutSeconds": clusters.PATIENCE_SECONDS} | changes)
        [container] = _job(objects, "scale-in")["spec"]["template"]["spec"]["containers"]
        variables = _variables(container, _config_maps(_render(self.values)) | {"own": self.keys}, "job")
        local = {
            f"http://{name}.anabranch-nodes.ns.svc.cluster.local:4567": pod.api for name, pod in self.nodes.items()
        }
        for name in ("ANABRANCH_ENDPOINT", "ANABRANCH_POD_URLS"):
            variables[name] = ",".join(local[url] for url in variables[name].split(",") if url in local)
        # The resolver finds no name with an empty label, and sends no query for it.
        environment = nodes.clean_environment() | variables | {"ANABRANCH_POD_DOMAIN": ".invalid."}
        command = [binary or nodes.binary(), *container["args"]]
        with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True) as hook:
            try:
                yield hook
            finally:
                hook.kill()

    def run_hook(self, **changes):
        with self.start_hook(**changes) as hook:
            _expect_exit(hook, 0)

    def state(self, name=LAST):
        return self.listing(PODS[1]).get(name, {}).get("state")

    def wait_for_state(self, state):
        wait_until(lambda: self.state() == state, lambda: f"{state}, not {self.state()}")

    def stall_decommission(self):
        """Stops the only node that could take one of the last pod's replicas."""
        wait_until(lambda: set(PODS) - {PODS[2]} in self.voters(PODS[1])[1:], "a group without pod 2")
        self.nodes[PODS[2]].stop()

    def wait_settled(self):
        self.wait_ready()
        wait_until(lambda: self.nodes[LAST].status()["uptime_seconds"] > SETTLED_SECONDS, "a poll of the peers")

    def check_healthy(self):
        assert operators.told(self.api, "health", "--wait")["healthy"]
        assert _read(self.api) == self.records

    def check_rollback_of_finished_scale_in(self):
        self.wait_settled()
        pod = self.nodes[LAST]
        old_id = pod.id
        self.run_hook(replicas=3)
        self.wait_for_state(None)
        assert not pod.has_ended()

        self.run_hook()
        assert pod.wait() == 1
        self.start(LAST)
        self.wait_ready()
        assert pod.id > old_id
        self.check_healthy()


@pytest.fixture
def install(tmp_path):
    cluster = clusters.Cluster(tmp_path)

    def start(replicas, binary=None):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("ANABRANCH_BIN", binary or nodes.binary())
            return Release(cluster, replicas)

    yield start
    print(*cluster.last_lines(60), sep="\n")
    cluster.end()


def _last_release():
    return programs.last_release()


def _expect_line(hook, text):
    for line in hook.stderr:
        print(line, end="")
        if text in line:
            return
    pytest.fail(f"the hook ended without {text!r}")


def _expect_exit(hook, code):
    log = hook.stderr.read()
    assert hook.wait() == code, log


def _files(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("binary", [nodes.binary, _last_release])
def an_upgrade_that_replaces_pods_waits_for_a_lower_one_and_names_it(install, binary):
    release = install(3, binary())
    release.nodes[PODS[0]].stop()
    release.run_hook()
    release.run_hook(config=NEW_CONFIG, configCheck=False)

    with release.start_hook(config=NEW_CONFIG) as hook:
        release.keys["secret-key"] = "the key of the next revision"
        with release.start_hook(config=NEW_CONFIG) as with_new_keys:
            for each in (hook, with_new_keys):
                _expect_line(each, "waiting for anabranch-0 to be ready")
            release.start(PODS[0])
            for each in (hook, with_new_keys):
                _expect_exit(each, 0)
    assert clusters.page(release.nodes[PODS[0]].api, "/health/ready")


@pytest.mark.parametrize("binary", [nodes.binary, _last_release])
def an_upgrade_can_repair_a_release_with_any_image(install, binary):
    release = install(3)
    for ordinal in (2, 0, 1):
        release.nodes[PODS[ordinal]].kill()
        release.run_hook(binary=binary(), config=NEW_CONFIG)


def a_rollback_cancels_a_scale_in_but_keeps_what_an_operator_has_set(install):
    release = install(4)
    release.stall_decommission()
    for command, state in [("undrain", "active"), ("drain", "draining"), ("decommission", "decommissioning")]:
        operators.told(release.nodes[PODS[0]].api, "node", command, LAST)
        release.wait_for_state(state)
        with release.start_hook(replicas=3) as hook:
            _expect_line(hook, "anabranch-2 is down")
            release.wait_for_state("decommissioning")
        release.run_hook()
        assert release.listing(PODS[0])[LAST]["state"] == state


def a_scale_in_waits_for_a_drained_pod_that_stays_and_names_it(install):
    release = install(4)
    wait_until(lambda: set(PODS) - {PODS[2]} in release.voters(PODS[1])[1:], "a group without pod 2")
    operators.told(release.api, "node", "drain", PODS[2], "--wait")
    with release.start_hook(replicas=3) as hook:
        _expect_line(hook, "anabranch-2 is drained")
        operators.told(release.api, "node", "undrain", PODS[2])
        _expect_exit(hook, 0)
    release.wait_for_state(None)
    release.check_healthy()


def a_hook_that_outlives_the_rollback_fails_and_does_not_decommission_again(install):
    release = install(4)
    release.stall_decommission()
    with release.start_hook(replicas=3) as hook:
        release.wait_for_state("decommissioning")
        release.run_hook()
        _expect_line(hook, "the decommission of anabranch-3 was cancelled")
        _expect_exit(hook, 1)
    assert release.state() == "active"


def a_rollback_restarts_a_removed_pod_unless_an_operator_removed_it(install):
    release = install(4)
    release.check_rollback_of_finished_scale_in()

    release.wait_settled()
    operators.told(release.api, "node", "decommission", LAST, "--wait")
    release.wait_for_state(None)
    release.run_hook()
    # A node that had obeyed the request would exit with 1.
    release.nodes[LAST].stop()


def a_pod_that_kubectl_scale_removed_is_decommissioned_and_rejoins_with_its_old_records_kept(install, tmp_path):
    release = install(4)
    pod = release.nodes[LAST]
    old_id = pod.id
    release.stall_decommission()
    pod.kill()
    groups = _files(pod.data / "groups")
    release.values["replicas"] = 3
    release.run_hook()
    assert release.state() == "active", "the decommission must not block the repair of pod 2"

    release.start(PODS[2])
    release.wait_ready(*PODS[:3])
    release.run_hook()
    release.wait_for_state(None)
    release.check_healthy()

    release.start(LAST)
    release.wait_ready()
    aside = pod.data / f"restored-{old_id}"
    assert pod.id > old_id and _files(aside / "groups") == groups
    assert (aside / "log").is_dir() and (aside / "identity.toml").is_file()
    assert str(aside) in (tmp_path / f"{LAST}.log").read_text()
    release.check_healthy()


def the_hook_reaches_a_pod_whose_certificate_names_only_the_service(own_node):
    # The same address, in a spelling that the certificate lacks.
    pod = f"https://[::ffff:127.0.0.1]:{own_node.tls.rsplit(':', 1)[1]}"
    authority = own_node.data_dir / "tls/self-signed.crt"
    done = operators.ask(
        own_node.tls, "node", "scale-in", "a", "--keep=1", f"--pod-urls={pod}", f"--ca-file={authority}"
    )
    assert json.loads(done.stdout) == {"removed": []} and "a-0 is not a member: it restarts" in done.stderr


def only_the_stateful_sets_whose_pods_change_get_a_new_hash():
    def templates(**values):
        objects = _render(OWN_SECRETS | {"topology": "separate"} | values)
        return set(_config_maps(objects)["anabranch-scale-in"]["templates"].split(","))

    def changed(**values):
        return {each.split("=")[0] for each in templates(**values) - templates()}

    larger = {"resources": {"limits": {"memory": "2Gi"}}}
    assert changed(replicas=5, gateway=larger) == set()
    assert changed(metadata=larger) == {"anabranch-metadata"}
    assert changed(config=NEW_CONFIG) == {"anabranch-metadata", "anabranch-storage"}
