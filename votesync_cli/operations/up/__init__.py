"""Creates a cluster, or brings a running one up to date.

`steps` lists the steps, and `data_check` comes before any change. For `--fresh`, `starting_over` comes first, and
`old_cluster` records what it does. A `run` writes the files and rolls back. It holds one `backend`, which changes the
services: `planned_backend` by votesync's own plan, or `compose_backend` through Compose.
"""
