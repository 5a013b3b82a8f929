"""The node of a votesync cluster: N nodes vote on the order of messages and write them to one shared file.

The main terms (docs/internals/architecture.md has a diagram):

- A client's `RoundMessage` has a session and a sequence number, which make it unique, and a time.
- A `Round` is one entry of the replicated log: sorted messages that are voted on together.
- A `Ballot` proposes rounds, a `Vote` confirms that they are on a node's disk; a majority decides a round.
- A `Turn` is the permission to write one part of a round; a `Grant` gives it to the writer, `Written` reports the write.

The path of a message: `net.clients` reads it from a client and renders its block; `core.intake` keeps it until it is written;
the leader's `core.rounds` puts it into a round; `core.replication` collects the votes on the round, while `disk.journal` makes
it durable on each node; `core.turns` passes the permission from writer to writer, and `disk.shared_file` writes each turn at
its offset; then `core.intake` determines which clients to answer.

`core.consensus` ties the core together, without a clock, a socket or a file. `node` is the driver that feeds the core,
`effects` executes the core's output, and `daemon` is the process around them. `client` is the client library; `load`, `relay`
and `supervisor` are the other programs in the node's image.

"Invariant N" in comments is row N of docs/internals/invariants.md. All of docs/ is in the source of votesync, and not in the
projects that it generates.
"""

__version__ = "0.22.0"
