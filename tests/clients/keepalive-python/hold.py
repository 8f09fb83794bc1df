"""The Python client of test_grpc_keepalive.py."""

import sys

import grpc

KEEPALIVE = [
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
]

address, method, request, count, *headers = sys.argv[1:]
metadata = list(zip(headers[::2], headers[1::2], strict=True))
with grpc.insecure_channel(address, KEEPALIVE) as channel:
    call = channel.unary_stream(method)(bytes.fromhex(request), metadata=metadata)
    for _ in range(int(count)):
        next(call)
    print("open")
