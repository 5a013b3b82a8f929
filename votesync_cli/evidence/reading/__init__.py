"""Reads the evidence of a running cluster or of a recorded run: `locate` finds it, and `evidence` opens it."""
