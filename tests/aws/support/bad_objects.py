"""A store in memory that fails chosen requests in the ways of real stores."""

from collections.abc import Callable
from urllib.parse import unquote

import tiered

# A status with an error code. Status 206 stands for a response that ends early.
Answer = tuple[int, str]


class FailingStore(tiered.Store):
    """`fault` gets the method and the path of each request."""

    def __init__(self) -> None:
        super().__init__()
        self.RequestHandlerClass = _Handler
        self.fault: Callable[[str, str], Answer | None] = lambda _method, _path: None

    def paths(self) -> list[str]:
        """The objects of records, in order."""
        return sorted(filter(tiered.RECORDS_KEY.search, list(self.objects)))


class _Handler(tiered._Handler):
    server: FailingStore

    def begin(self) -> bool:
        answer = self.server.fault(self.command, unquote(self.path))
        if answer is None:
            return super().begin()
        status, code = answer
        if status == 206:
            self.cut_off()
        else:
            self.respond(status, f"<Error><Code>{code}</Code></Error>".encode())
        return False

    def cut_off(self) -> None:
        size = len(self.server.objects[unquote(self.path)])
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        last = min(last, size - 1)
        self.close_connection = True
        self.respond(
            206, b"", {"Content-Range": f"bytes {first}-{last}/{size}", "Content-Length": str(last + 1 - first)}
        )

    def do_DELETE(self) -> None:
        if self.begin():
            self.server.objects.pop(unquote(self.path), None)
            self.respond(204)
