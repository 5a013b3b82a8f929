"""Analysis of a cluster or a run: its current state, explanations of blocks, diagrams and reports."""
