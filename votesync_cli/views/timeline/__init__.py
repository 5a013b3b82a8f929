"""A run as a space-time diagram, in several formats."""
