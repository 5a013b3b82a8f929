"""`votesync tail`: `follow` reads and orders the nodes' events, and `printer` shows them, by default in a `round_table`."""
