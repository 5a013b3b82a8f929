"""The part of the client that containers need too: sessions, the writer, and histories. See `votesync/__init__.py`."""
