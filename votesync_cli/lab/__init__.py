"""Experiments that run clusters of their own. They are built from the commands in `commands/`."""
