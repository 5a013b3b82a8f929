"""Clusters that a program starts for itself: `Cluster`, the pytest plugin, and what they share with `grading/`."""
