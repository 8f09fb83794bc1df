"""A shard with any number of objects, which are generated when they are read. docs/internals/formats has the layouts."""

import struct
from datetime import datetime
from pathlib import Path

SPACING_MS = 500
# Offsets in an object with one page and no previous record.
NUMBER = 34
BODY = 83
# A chunk in a list starts with its last counter and its arrival.
MARK_BYTES = 14


def _crc32c(data: bytes) -> bytes:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return struct.pack(">I", crc ^ 0xFFFFFFFF)


class ManyObjects(dict[str, bytes]):
    """Repeats the first object of a shard, which has one record, at earlier times."""

    def __init__(self, objects: dict[str, bytes], key: str, count: int) -> None:
        super().__init__(objects)
        self.folder = key.rpartition("/")[0]
        self.template = objects[key]
        self.count = count
        self.last_ms = int.from_bytes(self.template[BODY + 8 : BODY + MARK_BYTES])

    def arrival_ms(self, number: int) -> int:
        return self.last_ms - (self.count - number) * SPACING_MS

    def number_of(self, arrival: datetime) -> int:
        return self.count - round((self.last_ms - arrival.timestamp() * 1000) / SPACING_MS)

    def _mark(self, number: int) -> bytes:
        return struct.pack(">Q", number + 1 << 16) + self.arrival_ms(number).to_bytes(6)

    def get(self, key: str, default: None = None) -> bytes | None:  # type: ignore[override]
        folder, _, name = key.rpartition("/")
        if folder != self.folder:
            return super().get(key, default)
        number = int(name)
        body = self._mark(number) + self.template[BODY + MARK_BYTES :]
        previous = b"\1" + self._mark(number - 1) if number else b"\0"
        page = self._mark(number) + struct.pack(">BII", 0, len(body), len(body)) + _crc32c(body)
        header = self.template[:NUMBER] + struct.pack(">Q", number) + previous + struct.pack(">QB", 0, 1) + page
        return header + _crc32c(header) + body

    def rewrite(self, manifest: Path) -> None:
        """Makes a backup that refers to the one object refer to all."""
        stored = bytearray(manifest.read_bytes())
        last = b"\1" + self.template[BODY : BODY + MARK_BYTES]
        # The row has five numbers, no pending record, and then the uploaded one, the released one, none, and the oldest.
        marks = stored.index(b"\0" + last + last + b"\0" + last)
        stored[marks - 24 : marks - 16] = struct.pack(">Q", self.count)
        newest, oldest = (b"\1" + self._mark(number) for number in (self.count - 1, 0))
        changed = b"\0" + newest + newest + b"\0" + oldest + self.arrival_ms(0).to_bytes(6)
        stored[marks : marks + len(changed)] = changed
        stored[5:9] = _crc32c(bytes(stored[9:]))
        manifest.write_bytes(stored)
