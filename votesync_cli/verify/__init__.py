"""The checker: reads `output.txt` once and reports for each rule whether the file satisfies it.

`reader` turns bytes into batches of blocks. The `rules_*` modules check them, each against one kind of evidence. A rule
returns the violations that it can prove and how much its evidence covers, and `check` turns that into a verdict. If the
file fails, `diagnosis` finds the causes. `judge` adds the facts of the run, and gives the result.
Everything here is pure, except that it reads the given files and writes temporary ones.
"""
