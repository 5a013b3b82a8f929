"""The checker: reads `output.txt` once and reports for each rule whether the file obeys it.

`reader` turns bytes into batches of blocks; `rules_file`, `rules_history`, `rules_votes` and `rules_journal` check
them, each with its kind of evidence; `check` combines the verdicts. Everything here is pure except for
reading the given files.
"""
