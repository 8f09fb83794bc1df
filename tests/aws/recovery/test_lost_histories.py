"""A recovery undoes an expiry, a trim or a reshard that a backup has seen, but keeps each shard's last record."""

import shutil
from collections.abc import Callable
from pathlib import Path

import programs
import pytest
from cluster import wait_until
from data_commands import Commands
from node import Node
from restorable import DRILL, assert_restorable, back_up, restored, served
from skipped_time import HOUR, SkippedTime
from tiered import put, read

STREAM = "orders"
SHARD = "shardId-000000000000"


class Story:
    """A node with old and new records, and an image of its directory."""

    def __init__(self, node: Node, time: SkippedTime, directory: Path) -> None:
        self.node = node
        self.location = directory / "backups"
        self.variables = time.environment
        self.old = put(node.api, STREAM)
        time.skip(2 * HOUR)
        self.new = put(node.api, STREAM)
        node.stop()
        self.image = shutil.copytree(node.data_dir, directory / "image")
        node.restart()

    def run(self, *words: object) -> bytes:
        return Commands(self.node.api, **self.variables).output(*words)

    def run_release(self, *words: object) -> None:
        release = programs.last_release()
        programs.run(release, *words, env=Commands(self.node.api, **self.variables).environment)

    def back_up(self) -> int:
        return back_up(self.node.api, self.location, **self.variables)["uploaded_records"]

    def expire(self) -> None:
        self.run("stream", "retention", STREAM, "1h")
        wait_until(lambda: read(self.node.api, STREAM) == self.new, "the expiry")

    def trim(self) -> None:
        self.run("stream", "trim", STREAM, "--before-sequence-number", min(self.new.values()), "--yes")

    def reshard(self) -> None:
        self.run("stream", "split", STREAM, SHARD)
        put(self.node.api, STREAM)

    def recover(self) -> None:
        self.node.stop()
        shutil.rmtree(self.node.data_dir)
        shutil.copytree(self.image, self.node.data_dir)
        self.run("group", "recover", "--restored", self.node.data_dir, "--yes")
        self.node.restart()
        self.run("group", "recover", "--yes")
        assert read(self.node.api, STREAM) == self.old | self.new


_Change = Callable[[Story], None]
_each_change = pytest.mark.parametrize("change", [Story.expire, Story.trim, Story.reshard])


@pytest.fixture
def story(monkeypatch, start_node, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    node = start_node("--no-limits", "--groups=1", f"--stream={STREAM}:1", environment=time.environment)
    return Story(node, time, tmp_path)


@_each_change
def the_next_backup_restores_what_the_recovered_node_serves(story: Story, change: _Change) -> None:
    change(story)
    story.back_up()
    story.recover()
    assert_restorable(story.node.api, story.location, **story.variables)

    story.reshard()
    assert story.back_up() == 20, "the new history is continued"
    assert restored(story.location, **story.variables) == served(story.node.api)


def a_second_restore_of_one_image_does_not_continue_the_trim_of_the_first(story: Story) -> None:
    """Both restores take the same generation."""
    story.recover()
    story.trim()
    story.back_up()
    story.recover()
    assert_restorable(story.node.api, story.location, **story.variables)


@_each_change
def a_location_that_the_last_release_has_continued_is_right_after_one_backup(story: Story, change: _Change) -> None:
    change(story)
    story.run_release("backup", "create", story.location)
    story.recover()
    story.run_release("backup", "create", story.location)
    story.reshard()
    story.run_release("backup", "create", story.location)

    assert_restorable(story.node.api, story.location, **story.variables)
    assert story.back_up() == 0


def the_last_release_restores_and_continues_a_backup_of_this_one(story: Story, start_node) -> None:
    story.trim()
    story.reshard()
    story.back_up()
    expected = served(story.node.api)
    story.run_release("backup", "verify", story.location)
    target = start_node("--no-limits", "--groups=1", environment=story.variables)
    story.run_release("backup", "restore", story.location, DRILL, "--endpoint", target.api)
    assert served(target.api) == expected

    story.run_release("backup", "create", story.location)
    assert story.back_up() == 0


@_each_change
def a_salvage_after_the_recovery_has_what_the_node_served(story: Story, change: _Change) -> None:
    change(story)
    story.back_up()
    story.recover()
    story.reshard()
    expected = served(story.node.api)
    story.node.kill()

    story.run("backup", "salvage", story.location, "--data-dir", story.node.data_dir)
    assert restored(story.location, **story.variables) == expected
