"""The options that start examples/assignment on Docker, and the removal of its images."""

from tests.e2e.docker.docker_cluster import list_tags, remove_tags

UP = "--engine", "docker", "--timeout", "180"


def remove_images(cluster):
    """Remove the tags that Compose gave the images. Their names begin with that of the project."""
    remove_tags(*list_tags(f"{cluster.name}*"))
