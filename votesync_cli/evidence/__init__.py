"""What happened in a cluster.

`votelog` decodes vote logs and histories, without I/O. `reading` finds them for a running cluster or a recorded run, and `runs`
stores runs. `verify` is below all three, and reads the same files with code of its own.
"""
