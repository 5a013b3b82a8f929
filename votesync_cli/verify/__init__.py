"""The checker: reads `output.txt` once, and gives each rule a verdict and the run a result.

Its stages are `readers/`, `rules/`, `diagnosis/` and `result/`. Each imports only earlier ones, and the values that are
defined here, such as `verdict`. Everything is pure, except that it reads the given files and writes temporary ones.
"""
