"""Operations that start while a pod is down, that stop halfway, or that follow `kubectl scale`."""

import contextlib

from release import TIMEOUT, wait
from test_delivery import STREAMS, _load, _roll_back

# Helm gives up, and leaves the Job running.
IMPATIENT = "--timeout=30s"


@contextlib.contextmanager
def _unscheduled(release, ordinal):
    """Keeps a storage pod down during the block. Its volume must be local, so that it cannot move."""
    pod = f"{release.storage}-{ordinal}"
    host = release.pods()[pod]["spec"]["nodeName"]
    release.kubectl("cordon", host)
    try:
        release.kubectl("delete", "pod", pod, TIMEOUT)
        yield pod
    finally:
        release.kubectl("uncordon", host)


def _wait_for_log(release, text):
    def log():
        return release.kubectl("logs", f"job/{release.name}-scale-in", check=False)

    wait(lambda: text in log(), lambda: f"{text!r} in {log()!r}")


def an_upgrade_stops_no_pod_while_a_lower_one_is_down(release):
    config = {"drain_timeout_seconds": 25}
    release.apply(streams=STREAMS)
    with _load(release):
        pods = release.uids()
        with _unscheduled(release, 0) as missing:
            assert "scale-in" in release.apply(IMPATIENT, config=config, check=False).stderr
            _wait_for_log(release, f"waiting for {missing} to be ready")
            assert len(pods - release.uids()) == 1
        release.apply(config=config)
        wait(lambda: not pods & release.uids(), lambda: "the replacement of every pod")


def a_rollback_reverses_a_scale_in_that_outlived_helm(release):
    last = f"{release.storage}-3"
    release.apply(replicas=4, streams=STREAMS)
    release.wait_for_work_on(3)
    old_id = release.node(last)["id"]

    def stall_scale_in():
        assert "scale-in" in release.apply(IMPATIENT, replicas=3, check=False).stderr
        _wait_for_log(release, f"{last} has ")

    with _load(release):
        with _unscheduled(release, 2):
            stall_scale_in()
            release.helm("rollback", release.name, "1")
            node = release.node(last)
            assert (node["id"], node["state"]) == (old_id, "active")
            stall_scale_in()
        release.wait_for_jobs()
        _roll_back(release)
        assert release.node(last)["id"] > old_id
        wait(lambda: release.get("pdb", release.storage)["status"]["disruptionsAllowed"], lambda: "an allowed drain")


def an_upgrade_decommissions_a_pod_that_kubectl_scale_removed_and_its_volume_rejoins(release):
    last = f"{release.storage}-3"
    release.apply(replicas=4, streams=STREAMS)
    release.wait_for_work_on(3)
    old_id = release.node(last)["id"]
    with _load(release):
        release.kubectl("scale", "statefulset", release.storage, "--replicas=3")
        wait(lambda: last not in release.pods(), lambda: f"the end of {last}")
        release.apply(replicas=3)
        release.wait_healthy()

        # `kubectl scale` shares the field.
        release.apply("--force-conflicts", replicas=4)
        release.wait_healthy()
        assert release.node(last)["id"] > old_id
        assert f"restored-{old_id}" in release.kubectl("logs", last)
