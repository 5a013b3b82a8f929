"""Faults that are injected into the links between nodes: delays, losses, cuts and rate limits."""
