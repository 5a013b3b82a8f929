"""Stores runs: `recorder` records them, `store` has their format, and `pack` and `prune` export and remove them."""
