"""Finds the evidence of a run (`locate`, `case`), and records, packs and prunes runs."""
