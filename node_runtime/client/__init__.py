"""The client library: sessions, their blocking and asyncio drivers, reading, and the history that `verify` checks."""
