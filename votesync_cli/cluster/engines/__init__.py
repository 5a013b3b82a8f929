"""Engines run the services of a compose file: on Docker, as local processes, or in a Docker Swarm."""
