"""The slow work on checkpoints, done in small parts between the steps of the core (docs/CHECKPOINTS.md)."""
