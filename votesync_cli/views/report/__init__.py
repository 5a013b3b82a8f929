"""A run on one page: numbers, tables, plots, and diagrams of the interesting moments."""
