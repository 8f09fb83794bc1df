"""The generated stubs of the gRPC API. Use them with `Client.channel`."""
