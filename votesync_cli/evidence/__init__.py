"""What happened in a cluster.

`votelog` decodes vote logs and histories, without I/O. `runs` finds them for a running cluster or a recorded run, and records
runs. `verify` is below both, and reads the same files with code of its own.
"""
