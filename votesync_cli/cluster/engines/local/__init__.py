"""The local engine: every service is a process on loopback."""
