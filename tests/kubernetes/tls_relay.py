"""Gives a server on loopback a TLS port that the pods can reach."""

import asyncio
import contextlib
import ssl
import threading


async def _copy(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()


@contextlib.contextmanager
def serve(address, files, target_port):
    """Yields its URL. `files` are the certificate and its key."""

    async def relay(reader, writer):
        from_target, to_target = await asyncio.open_connection("127.0.0.1", target_port)
        await asyncio.gather(_copy(reader, to_target), _copy(from_target, writer))

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*files)
    with asyncio.Runner() as runner:
        server = runner.run(asyncio.start_server(relay, address, 0, ssl=context))
        loop = runner.get_loop()
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        try:
            yield f"https://{address}:{server.sockets[0].getsockname()[1]}"
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            server.close()
