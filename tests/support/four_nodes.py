"""A stopped cluster of four nodes that have written three messages, and what can happen to its files."""

import shutil
from dataclasses import replace

from tests.support.sketches import DATA, make_files, sketch_project
from tests.support.stopped_cluster import has_run

UPLOADS = ".votesync/recovery/upload"


def make_four_nodes(directory, **options):
    project = sketch_project(directory, 4, **options)
    nodes = [replace(node, environment=node.environment | {"SEGMENT_BYTES": "65536"}) for node in project.nodes]
    project = replace(project, services=tuple(nodes))
    has_run(project)
    return project


def delete(project, *names):
    for path in map(project.directory.joinpath, names):
        shutil.rmtree(path) if path.is_dir() else path.unlink()


def delete_journals(project, *nodes):
    delete(project, *(f"{DATA}/cluster_sync_{node + 1}" for node in nodes))


def damage_journals(project, *nodes):
    make_files(project.directory, *(f"{DATA}/cluster_sync_{node + 1}/state=garbage" for node in nodes))


def keep_only_copies(project):
    """Leave what `down` leaves of a swarm's cluster: copies of the journals, with which no node can vote."""
    delete(project, *(f"{DATA}/{node.name}/state" for node in project.nodes))
    make_files(project.directory, ".votesync/last-engine-lab=swarm", ".votesync/swarm/")
