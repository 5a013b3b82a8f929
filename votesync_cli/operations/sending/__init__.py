"""Sends lines to a cluster: `input_lines` reads them, `routes` finds the nodes, and `lines` sends them."""
