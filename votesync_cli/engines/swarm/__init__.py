"""The swarm engine: every service is a container on one of several hosts, which Docker Swarm has joined.

`engine` talks to the swarm through `manager`, and to the containers through `supervisors`. `fitness` decides whether a project
can run, `placement` where, and `seats` when a node may begin a journal. `mirror` and `logs` copy files and logs here.
"""
