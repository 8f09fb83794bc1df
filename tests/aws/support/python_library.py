"""The Python library of this checkout, loaded after the stubs that the guide generates, and KPL's format."""

import hashlib
import importlib
import sys

from grpc_stubs import ROOT

FOLDER = ROOT / "clients/python"
sys.path.append(str(FOLDER))
library = importlib.import_module("anabranch_client")


def _varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + _varint(value >> 7)


def _field(number, value):
    if isinstance(value, int):
        return bytes([number << 3]) + _varint(value)
    return bytes([number << 3 | 2]) + _varint(len(value)) + value


def sealed(message):
    return bytes.fromhex("f3899ac2") + message + hashlib.md5(message).digest()


def aggregate(parts, tag=b"other"):
    """Encodes (partition key, explicit hash key or None, data) without the library's own message."""
    message = b""
    for index, (key, hash_key, data) in enumerate(parts):
        explicit = b"" if hash_key is None else _field(2, index)
        part = _field(1, index) + explicit + _field(3, data) + _field(4, _field(1, tag))
        message += _field(1, key.encode()) + _field(2, str(hash_key).encode()) + _field(3, part)
    return sealed(message)
