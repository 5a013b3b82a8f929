"""The Docker engine, through the Docker SDK."""
