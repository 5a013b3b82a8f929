"""Programs that use the client library: the clients of a cluster, `send` and `bench`."""
