"""`votesync bench`: its `figures`, and the `live_table` that shows them while it runs."""
