"""Reads the evidence: the shared file, the histories, the vote logs and the journals."""
