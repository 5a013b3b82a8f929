"""Reading, merging, validating and rendering compose files."""
