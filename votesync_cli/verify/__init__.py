"""The checker: reads `output.txt` once and reports for each rule whether the file obeys it.

`reader` turns bytes into batches of blocks; `rules_file`, `rules_history`, `rules_votes` and `rules_journal` check
them, each with its kind of evidence. Each returns the violations that it can prove and how much its evidence covers, from
which `check` derives the verdicts in one place. Everything here is pure except for
reading the given files.
"""
