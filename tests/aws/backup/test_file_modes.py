"""Other accounts cannot read exports, backups, salvages and the tier, unless their group may write to the directory."""

import os
import stat

import pytest
from data_commands import Commands
from tiered import LOCAL, put_object

OTHER_GROUP = 4242 if os.geteuid() == 0 else os.getegid()


@pytest.fixture(autouse=True)
def usual_umask():
    previous = os.umask(0o022)
    yield
    os.umask(previous)


@pytest.mark.parametrize(("mode", "is_shared"), [(0o755, False), (0o1777, False), (0o775, True), (0o2770, True)])
def copies_of_records_are_private_below_an_existing_directory(start_node, tmp_path, mode, is_shared):
    roots = {name: tmp_path / name for name in ("tier", "export", "backup", "salvage")}
    for root in roots.values():
        root.mkdir()
        os.chown(root, -1, OTHER_GROUP)
        root.chmod(mode)

    node = start_node("--no-limits", f"--tier={roots['tier']}", LOCAL, "--stream=orders:1")
    run = Commands(node.api)
    put_object(node.api, "orders")
    run.output("export", "orders", roots["export"], "--source", node.api)
    run.output("backup", "create", roots["backup"])
    node.stop()
    run.output("backup", "salvage", roots["salvage"] / "new", "--data-dir", node.data_dir, "--tier", roots["tier"])

    for root in roots.values():
        entries = {path: path.stat() for path in root.rglob("*") if path.stat().st_size or path.is_dir()}
        assert entries, root
        for path, entry in entries.items():
            own = 0o7 if path.is_dir() else 0o6
            assert stat.S_IMODE(entry.st_mode) & 0o777 == own * (0o110 if is_shared else 0o100), path
            assert entry.st_gid == OTHER_GROUP or not is_shared, path
