"""The options that start examples/assignment on Docker, and the removal of its images."""

from tests.e2e.docker.docker_cluster import docker

UP = "--engine", "docker", "--timeout", "180"


def remove_images(cluster):
    """Remove the tags that Compose gave the images. Their names begin with that of the project."""
    for tag in docker("images", "--format", "{{.Repository}}:{{.Tag}}", f"{cluster.name}*").split():
        docker("rmi", "--force", "--no-prune", tag)  # other tests may be using the same layers
