"""`cargo xtask soak`. docs/internals/testing.md describes it."""

import contextlib
import itertools
import os
import random
import time
import traceback
from pathlib import Path

import clients
import cluster as clusters
import events
import figures
import leftovers
import levels
import node
import programs
import upgrading
import workload
from chaos import SEED
from data_commands import Commands
from deployment import Backups, Deployment, Endpoint, Endpoints, FrozenConsumer
from slow_worker import SlowWorker
from workload import EVENTS, JOBS, Workload

MINUTES = float(os.environ.get("SOAK_MINUTES", "120"))
SECONDS = 60 * MINUTES
# Shares of the run. Each step of the upgrade is followed by a pause.
ON_THE_RELEASE, UPGRADE_PAUSE = 0.08, 0.02
LOCAL_RETENTION_SECONDS = int(min(600, max(30, SECONDS / 12)))
KILL_EVERY_SECONDS = min(180, SECONDS / 10)
RESHARD_EVERY_SECONDS = min(20, SECONDS / 20)
SAMPLE_EVERY_SECONDS = min(10, SECONDS / 20)
PRINT_EVERY_SECONDS = min(60, SECONDS / 10)
# A reader or the backup has stalled if it is this far behind.
LAG_SECONDS_MAX = 300


class _Kills(events.Events):
    """Spares the first node, whose memory and descriptors must show any leak."""

    def __init__(self, deployment):
        self.victims = deployment.members[1:]
        super().__init__(deployment.cluster, random.Random(SEED), groups=[], pause_seconds_max=0)

    def _all(self):
        return self.victims


class _Soak(contextlib.ExitStack):
    def start(self, cluster, release):
        self.cluster = cluster
        self.deployment = Deployment(cluster, release)
        self.kills = _Kills(self.deployment)
        self.workload = Workload(self.deployment, LOCAL_RETENTION_SECONDS)
        self.callback(self.workload.close)
        self.backups = Backups(self.deployment)
        self.callback(self.backups.kill)
        self.frozen = FrozenConsumer(self.deployment, EVENTS)
        self.callback(self.frozen.kill)
        self.worker = None
        self.levels = levels.Levels(self.deployment, self.backups, cluster.directory / "levels.csv")
        self.began = self.printed = time.monotonic()
        self.workload.start()
        self.frozen.restart()

    def elapsed(self):
        return time.monotonic() - self.began

    def report(self, text):
        print(f"{self.elapsed() / 60:6.1f} min: {text}", flush=True)

    def watch(self, seconds):
        """Lets the load run, and fails as soon as a process ends or stalls."""
        until = time.monotonic() + seconds
        while True:
            self.kills.check_none_has_ended()
            self.workload.raise_failures()
            backups, lag = self.backups.count(), self.workload.lag_seconds()
            assert lag < LAG_SECONDS_MAX, f"a reader has not reached its tip for {lag:.0f} s"
            assert self.backups.age_seconds() < LAG_SECONDS_MAX, f"the backup has stalled: see {self.backups.log.name}"
            assert not self.worker or self.worker.idle_seconds() < LAG_SECONDS_MAX, "the worker has stalled"
            held = self.levels.sample(self.elapsed() / 60)
            if time.monotonic() > self.printed + PRINT_EVERY_SECONDS:
                self.print_progress(backups, held)
            if (left := until - time.monotonic()) <= 0:
                return
            time.sleep(min(left, SAMPLE_EVERY_SECONDS))

    def print_progress(self, backups, held):
        self.printed = time.monotonic()
        records, jobs = (told.counts for told in self.workload.histories.values())
        self.report(
            f"{records['stored']} stored, {records['seen']} read, {jobs['received']} deliveries, "
            f"{self.workload.resharder.begun} reshards, {backups} backups; {held['node descriptors']} descriptors; "
            f"MiB: memory {held['node memory']:.0f}, log {held['log of server-1']:.0f}, "
            f"stores {held['stores of server-1']:.0f}, tier {held['tier']:.0f}, backups {held['backups']:.0f}, "
            f"this test {node.resident_bytes(os.getpid()) >> 20}"
        )

    def upgrade(self):
        self.watch(ON_THE_RELEASE * SECONDS / 2)
        # It starts behind a backlog.
        self.worker = SlowWorker(self.deployment, EVENTS)
        self.callback(self.worker.kill)
        self.watch(ON_THE_RELEASE * SECONDS / 2)
        self.backups.wait_for_new()
        for member in self.deployment.members:
            self.levels.check_peaks()
            self.deployment.restart(member, node.binary())
            self.report(f"node {member.id} runs the new build")
            self.watch(UPGRADE_PAUSE * SECONDS)

        self.backups.stop()
        self.deployment.binary = node.binary()
        self.backups.start()
        self.backups.wait_for_new()
        level = upgrading.level_of(node.binary())
        assert self.deployment.json("upgrade", "finish") == {"cluster_feature_level": level}
        self.report(f"the cluster has level {level}")

    def reshard_and_kill(self):
        self.workload.start_reshards(RESHARD_EVERY_SECONDS)
        kills = self.kills
        kinds = itertools.cycle([kills.one_killed, kills.majority_killed, kills.killed_again_and_again])
        while self.elapsed() + KILL_EVERY_SECONDS < SECONDS or not kills.counts:
            kill = next(kinds)
            if kill == kills.one_killed:
                self.frozen.restart()
            self.watch(KILL_EVERY_SECONDS * kills.rng.uniform(0.5, 1))
            self.workload.majority_is_well = kill != kills.majority_killed
            self.report(f"killed {kill()}")
            self.cluster.wait_settled()
            self.workload.majority_is_well = True
        self.watch(SECONDS - self.elapsed())

    def kill_all(self):
        self.workload.majority_is_well = False
        self.kills.victims = self.deployment.members
        self.report(f"killed {self.kills.all_killed()}")
        self.cluster.wait_settled()

    def check_levels(self):
        means = levels.windows(self.levels.samples, MINUTES).items()
        print(figures.table([(name, f"{early:.0f}, then {late:.0f}") for name, (early, late) in means]))
        if levels.has_steady_part(MINUTES):
            growing = levels.growing(self.levels.samples, MINUTES)
            assert not growing, f"{growing} still grow: see {self.levels.file}"
        else:
            print("  NOT CHECKED: these figures level off only in a run of two hours")

    def check_features(self):
        def is_tiered():
            storage = self.deployment.json("stream", "describe", EVENTS)["storage"]
            return storage["tier"]["tiered_bytes"] > storage["stored_bytes"]

        clusters.wait_until(is_tiered, "the tier to hold more than the disks")
        assert workload.summary(self.workload.client, EVENTS)["EncryptionType"] == "KMS"
        assert max(workload.open_shards(self.workload.client, EVENTS)) >= workload.SHARDS, "no reshard has finished"
        assert self.workload.replays, "no shard was replayed"
        self.deployment.run("tier", "verify", EVENTS)
        self.deployment.run("health", "--wait")
        for log in self.cluster.logs:
            lines = leftovers.secrets_in(Path(log.name), self.cluster.key_file)
            assert not lines, f"lines {lines} of {log.name} have a master key or the data of a record"

    def read_the_cluster(self):
        self.workload.read_everything(self.deployment.endpoints)
        self.levels.check_peaks()

    def read_the_last_backup(self):
        self.backups.wait_for_new()
        self.backups.stop()
        self.deployment.run("backup", "verify", self.backups.location)
        restored = node.Node(self.cluster.directory / "restored", "--no-limits", f"--key-file={self.cluster.key_file}")
        self.callback(restored.end)
        restored.start()
        restore = "backup", "restore", self.backups.location, "--endpoint", restored.api
        programs.run(node.binary(), *restore, env=node.clean_environment())

        self.workload.read_everything(Endpoints([Endpoint(restored, restored.api)]))
        assert _streams(clients.kinesis(restored.api)) == _streams(self.workload.client)
        assert not any(Commands(restored.api).json("queue", "describe", JOBS)["counts"].values())

    def check_events(self):
        self.check_history(EVENTS)

    def check_worker(self):
        self.worker.check(self.cluster.directory / f"{EVENTS}.jsonl")

    def check_jobs(self):
        self.check_history(JOBS)

    def check_history(self, stream):
        told = self.workload.histories[stream]
        told.close()
        print(f"  {told.judged()}", flush=True)


def _streams(client):
    settings = "StreamARN", "RetentionPeriodHours", "EncryptionType", "StreamModeDetails", "ConsumerCount"
    return [
        ([workload.summary(client, stream)[name] for name in settings], workload.open_shards(client, stream))
        for stream in (EVENTS, JOBS)
    ]


def an_upgraded_cluster_keeps_every_record_and_levels_off(make_cluster):
    release = os.environ["ANABRANCH_TEST_RELEASE_BIN"]
    cluster = make_cluster()
    print(f"\nsoak for {MINUTES:g} minutes, seed {SEED}, in {cluster.directory}", flush=True)
    with _Soak() as soak:
        soak.start(cluster, release)
        soak.upgrade()
        soak.reshard_and_kill()
        soak.kill_all()

        # A run is expensive, so one failure must not hide the others.
        failed = []
        reads = soak.workload.finish, soak.read_the_cluster, soak.read_the_last_backup
        checks = soak.check_events, soak.check_worker, soak.check_jobs, soak.check_features, soak.check_levels
        for step in *reads, *checks:
            soak.report(step.__name__.replace("_", " "))
            try:
                step()
            except Exception:  # noqa: BLE001
                print(traceback.format_exc(), flush=True)
                failed.append(step.__name__)
        soak.report(f"{soak.kills.counts['kill -9']} kills, and at most {soak.levels.peak_bytes >> 20} MiB in a node")
        assert not failed, failed
