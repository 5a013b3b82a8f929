"""Limits on compose files and env files, so that a few lines cannot expand to gigabytes.

The largest file that votesync generates uses less than a fifth of each. docs/reference/compose.md lists them.
"""

MAX_FILE_BYTES = 2 * 1024 * 1024
MAX_VALUES = 100_000  # keys and values in one file, where an alias counts as everything that it expands to
MAX_DEPTH = 50  # of lists and mappings, and of variables in the defaults of variables
MAX_CHARACTERS = 8 * 1024 * 1024  # in all values of one file, after aliases and variables were replaced
MAX_COMMAND_CHARACTERS = 128 * 1024  # Linux passes no longer word to a program, and `shlex` takes quadratic time for one
MAX_PORTS = 1000  # of one service, after ranges were expanded

TOO_MUCH_TEXT = f"aliases and variables expand to more than {MAX_CHARACTERS:,} characters"
SIMPLIFY_HINT = "Make the file smaller, or nest fewer aliases and variables."
