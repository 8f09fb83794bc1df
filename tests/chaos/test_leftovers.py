"""What chaos looks for in the end is found where it is."""

import base64
import os
import socket

import leftovers

KEY = bytes(range(100, 132))


def keys_and_records_are_found_in_a_log_however_they_are_printed(tmp_path):
    log, key_file, key = tmp_path / "log", tmp_path / "keys", base64.b64encode(KEY).decode()
    key_file.write_text(f"anabranch-keys 1\nkey 7 enabled {key} alias/aws/kinesis\n")
    record = b"417 " + b"x" * 40
    told = ["key 7 is enabled", key, KEY.hex(), list(KEY), record, base64.b64encode(record), list(record)]
    log.write_text("".join(f"WARN {what}\n" for what in told))
    assert leftovers.secrets_in(log, key_file) == [2, 3, 4, 5, 6, 7]


def a_second_state_a_missing_one_and_one_of_no_group_are_found(tmp_path):
    for name in ["00000", "00001.2", "00001.state", "00002", "00002.1", "00009"]:
        (tmp_path / "groups" / name).mkdir(parents=True)
    assert leftovers.stray_states(tmp_path, range(4)) == {2: 1, 3: -1, 9: 1}


def sockets_and_deleted_files_count_as_held_and_files_of_the_data_do_not(tmp_path):
    before = leftovers.held(os.getpid(), tmp_path).descriptors
    with socket.socket(), (tmp_path / "kept").open("w"), (tmp_path / "deleted").open("w"):
        (tmp_path / "deleted").unlink()
        assert leftovers.held(os.getpid(), tmp_path).descriptors == before + 2
