"""The chart's continuous backup."""

import json
import re

import pytest
from release import Release, wait

LOCATION = "/backup/anabranch"
SELECTOR = "app.kubernetes.io/component=backup"
CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "backups"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}


def _put(release: Release, text: str) -> None:
    release.kubectl("exec", "--stdin", f"{release.storage}-0", "--", "anabranch", "put", "orders", input=text)


def _wait_for_backup(release: Release, records: int) -> None:
    def log() -> str:
        return release.kubectl("logs", "--selector", SELECTOR, check=False)

    wait(lambda: re.search(rf"created backup .* {records} records", log()), lambda: f"{records} records in {log()}")


def _run_job(release: Release, name: str, *arguments: str) -> None:
    """Runs a command as docs/operations/backups.md describes."""
    source = f"--from=cronjob/{release.name}-backup"
    job = json.loads(release.kubectl("create", "job", name, source, "--dry-run=client", "--output=json"))
    job["spec"]["template"]["spec"]["containers"][0]["args"] = arguments
    release.kubectl("create", "--filename=-", input=json.dumps(job))
    release.wait_for_jobs()


@pytest.mark.parametrize("release", ["combined"], indirect=True)
def a_continuous_backup_outlives_its_pod(release: Release) -> None:
    release.kubectl("create", "--filename=-", input=json.dumps(CLAIM))
    backup = {"enabled": True, "existingClaim": "backups", "every": "5s", "keepFor": "48h", "referToTier": True}
    release.apply(backup=backup, streams=[{"name": "orders"}])
    _put(release, "before\n")
    _wait_for_backup(release, 1)
    [pod] = release.get("pods", "--selector", SELECTOR)["items"]
    assert pod["status"]["containerStatuses"][0]["restartCount"] == 0, "it has waited for the nodes"

    release.kubectl("delete", "pod", "--selector", SELECTOR, "--grace-period=0", "--force")
    _put(release, "after\n")
    _wait_for_backup(release, 2)

    _run_job(release, "verify", "backup", "verify", LOCATION)
    _run_job(release, "restore", "backup", "restore", LOCATION, "--stream=orders", "--as=copy")
    assert release.anabranch("tail", "copy", "--from=start", "--count=2") == "before\nafter\n"
