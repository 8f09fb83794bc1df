"""Commands report what they have done with an input, and accept the words of other tools."""

import bz2
import io
import json
import lzma
import os
import tarfile
import zipfile

from data_commands import Commands

EVENTS = [{"id": 7, "data": "x"}, {"id": 8, "data": "y"}]
LINES = "\n".join(map(json.dumps, EVENTS)).encode()


def _zip():
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        archive.writestr("events", LINES)
    return file.getvalue()


def put_stores_nothing_of_an_input_that_it_would_cut_into_fragments(node, stream, tmp_path):
    commands = Commands(node.api)
    inputs = {
        "xzcat": lzma.compress(LINES),
        "bzcat": bz2.compress(LINES),
        "unzip -p": _zip(),
        "tar -xOf": tarfile.TarInfo("events").tobuf(),
        "--input file": b"ORC\n\x0b\n\x03\x00\x00",
        "jq -c '.[]'": json.dumps(EVENTS, indent=2).replace("\n", " \r\n").encode("utf-8-sig"),
        "jq -c . ": json.dumps(EVENTS[0], indent=2).encode("utf-16"),
    }
    (tmp_path / "good").write_bytes(LINES)
    for remedy, data in inputs.items():
        (tmp_path / "bad").write_bytes(data)
        assert remedy in commands.error("put", stream, stdin=data)
        assert remedy in commands.error("put", stream, tmp_path / "good", tmp_path / "bad")
    assert commands.output("tail", stream, "--exit-at-end") == b""

    for data in (LINES, b"PK is a key\n", b"[INFO] started\n", b"[1, 2]\n[3]\n", b"\x1b[32m8=FIX\x01\xe9\x1f\n"):
        assert "WARNING" not in commands.error("put", stream, stdin=data, code=0)
    late = commands.error("put", stream, stdin=b"x" * 4096 + b"\n\0\n\0\n", code=0)
    assert late.count("WARNING") == 1 and "line 2" in late and "put 3 records" in late


def put_warns_once_of_dropped_fields_but_not_of_those_that_tail_prints(node, stream):
    commands = Commands(node.api)
    done = commands.run("produce", stream, "--input=json", "-k", "key", stdin=b'{"data": "w"}\n' + LINES)
    warning, _summary = done.stderr.decode().splitlines()
    assert done.returncode == 0 and "line 2" in warning and '"id"' in warning

    printed = commands.output("tail", stream, "--exit-at-end", "-o", "json")
    assert [json.loads(line)["data"] for line in printed.splitlines()] == ["w", "x", "y"]
    assert b"WARNING" not in commands.run("put", stream, "--input=json", stdin=printed).stderr


def a_reset_names_the_old_and_the_new_position(node, new_name):
    commands = Commands(node.api)
    stream = new_name()
    commands.output("stream", "create", stream, "--shard-count=2")
    commands.output("put", stream, "--partition-key=key", stdin=LINES)
    commands.output("consume", stream, "--group=billing", "--count=1")
    assert stream.encode() in commands.output("stream", "info", stream)

    note = commands.run("consumer", "reset", stream, "billing", "--from=now").stderr.decode()
    assert note.endswith("it continues with the next new record\n")
    commands.output("consumer", "reset", stream, "billing", "--from", note.split(";")[0].split()[-1])
    assert commands.json("consumer", "describe", stream, "billing")["lag_millis"] > 0


def the_example_configuration_can_go_to_a_closed_pipe():
    reader, writer = os.pipe()
    os.close(reader)
    with Commands("") as commands, open(writer, "wb") as pipe:
        assert commands.start("config", "example", stdout=pipe).wait() == 0
