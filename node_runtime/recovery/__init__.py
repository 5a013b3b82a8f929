"""Builds the journals of a new cluster from what is left of one that has lost its majority (rules 110 to 112)."""
