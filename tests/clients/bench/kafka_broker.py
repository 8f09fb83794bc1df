"""One Kafka broker on loopback, from the jars that `cargo xtask bench` uses too."""

import contextlib
import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

import programs
from cluster import free_address, wait_until

HARNESS = (programs.ROOT / "crates/tools/xtask/src/bench/kafka.rs").read_text()


def _constant(name):
    return re.search(rf'const {name}: &str = "(.*)";', HARNESS)[1]


def _jars():
    for tool in ("java", "mvn"):
        assert shutil.which(tool), f"{tool} is missing: Kafka needs a JDK, version 25 or newer, and Maven"
    version = _constant("VERSION")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or Path.home() / ".cache/anabranch/target")
    folder = target / f"rivals/kafka-{version}"
    # Maven can fail partway, so a marker file records a complete download.
    if not (folder / "complete").is_file():
        artifacts = [("org.apache.kafka", name, version) for name in ("kafka_2.13", "kafka-server", "kafka-tools")]
        artifacts.append(("org.slf4j", "slf4j-nop", "1.7.36"))
        names = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"
        dependencies = "".join(f"<dependency>{names.format(*artifact)}</dependency>" for artifact in artifacts)
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "pom.xml").write_text(
            f"<project><modelVersion>4.0.0</modelVersion>{names.format('bench', 'kafka', 1)}"
            f"<dependencies>{dependencies}</dependencies></project>"
        )
        copy = ["dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={folder / 'jars'}"]
        programs.run("mvn", "--quiet", "--batch-mode", *copy, cwd=folder)
        (folder / "complete").touch()
    return folder / "jars/*"


def _listens(address):
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


@contextlib.contextmanager
def running(folder):
    """Yields the broker's address."""
    address = free_address()
    controller = free_address()
    config = folder / "broker.properties"
    config.write_text(f"""
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{controller}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://{address},CONTROLLER://{controller}
log.dirs={folder / "log"}
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
log.segment.delete.delay.ms=300
log.initial.task.delay.ms=0
""")
    java = ["java", *_constant("BROKER_JVM").split(), "-cp", _jars()]
    cluster = ["--cluster-id", _constant("CLUSTER_ID")]
    programs.run(*java, "kafka.tools.StorageTool", "format", *cluster, "--config", config)
    with subprocess.Popen([*java, "kafka.Kafka", config]) as broker:
        try:
            wait_until(lambda: _listens(address), "Kafka listens", seconds=120)
            yield address
        finally:
            broker.kill()
