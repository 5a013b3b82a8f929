"""Turns the verdicts and the facts of a run into findings, and these into its result. Begin with `judge`."""
