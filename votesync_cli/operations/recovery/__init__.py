"""Recovers a cluster that has lost its majority: `remains` reads what is left, and `phases` replaces the journals."""
