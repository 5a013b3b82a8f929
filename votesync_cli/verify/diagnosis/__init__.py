"""Finds the causes for which a file fails. Begin with `causes`."""
