"""Where the evidence of a run is (`locate`, `case`), and how runs are recorded, packed and pruned."""
