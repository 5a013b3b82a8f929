"""Builds a new cluster's journals from what is left of one that has lost its majority (invariants 110 to 112)."""
