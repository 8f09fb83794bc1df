"""Prints the group and key of each row in the `meta` column family of stores: `store_rows.py LIBROCKSDB STORE...`.

It is a program of its own, because RocksDB can need a newer libstdc++ than the one that gRPC has loaded into a test.
"""

import sys
from collections.abc import Iterator
from ctypes import CDLL, byref, c_char_p, c_size_t, c_ubyte, c_void_p, string_at
from pathlib import Path
from typing import Any


def keys(library: CDLL, store: Path) -> Iterator[bytes]:
    def call(name: str, *arguments: Any, returns: Any = c_void_p) -> Any:
        function = library[f"rocksdb_{name}"]
        function.restype = returns
        return returns(function(*arguments))

    options = call("options_create")
    handles = (c_void_p * 2)()
    families = (2, (c_char_p * 2)(b"default", b"meta"), (c_void_p * 2)(options, options), handles)
    error = c_char_p()
    database = call("open_for_read_only_column_families", options, bytes(store), *families, 0, byref(error))
    assert error.value is None, error.value

    rows = call("create_iterator_cf", database, call("readoptions_create"), c_void_p(handles[1]))
    length = c_size_t()
    call("iter_seek_to_first", rows)
    while call("iter_valid", rows, returns=c_ubyte):
        yield string_at(call("iter_key", rows, byref(length)), length.value)
        call("iter_next", rows)


if __name__ == "__main__":
    for path in map(Path, sys.argv[2:]):
        for key in keys(CDLL(sys.argv[1]), path):
            print(int(path.stem), key)
