"""The parent process of a service on a swarm host."""
