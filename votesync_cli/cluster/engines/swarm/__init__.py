"""The swarm engine: every service is a container on one of the hosts of a Docker Swarm.

`engine` talks to the swarm through `manager`, and to the containers through `supervisors`. `preflight` decides whether a
project can run, `placement` where, and `first_start` when a node may start with an empty journal. `mirror` and `logs` copy
files and logs to this machine.
"""
