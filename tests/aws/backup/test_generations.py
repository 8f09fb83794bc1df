"""A location and nodes that are behind the recovery generation of their cluster's newest backup."""

import shutil
from collections.abc import Callable
from pathlib import Path

from cluster import Cluster, wait_until
from data_commands import Commands


def _recover(cluster: Cluster, *flags: str) -> None:
    [member] = cluster.nodes.values()
    anabranch = Commands(member.api)
    anabranch.output("group", "recover", "--restored", member.data, "--yes")
    cluster.start_all()
    wait_until(lambda: anabranch.run("group", "recover", "--output=json", *flags).stdout, "a plan")
    anabranch.output("group", "recover", "--yes", *flags)
    anabranch.output("health", "--wait")


def an_earlier_generation_is_rejected_until_the_advice_is_followed(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(groups=1).start_at([None], "orders:1")
    [member] = cluster.nodes.values()
    anabranch = Commands(member.api)
    location = tmp_path / "backups"
    member.stop()
    image = shutil.copytree(member.data, tmp_path / "image")
    _recover(cluster, "--generation=6")
    anabranch.output("backup", "create", location)
    member.stop()

    salvage = "backup", "salvage", shutil.copytree(location, tmp_path / "copy"), "--data-dir", image
    assert "had reached 6" in anabranch.error(*salvage)
    anabranch.output(*salvage, "--take-over")

    shutil.rmtree(member.data)
    shutil.copytree(image, member.data)
    _recover(cluster)
    anabranch.output("put", "orders", stdin=b"kept\n")
    assert "--generation above 6" in anabranch.error("backup", "create", location)
    assert "--generation above 6" in anabranch.error("backup", "create", location, "--every=5s")

    member.stop()
    _recover(cluster, "--generation=7")
    assert anabranch.json("backup", "create", location)["records"] == 1
