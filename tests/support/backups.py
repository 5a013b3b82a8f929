"""Reads the archive of a backup without votesync's code, and asks a restored node what it knows."""

import json
import re
import socket
import tarfile

from tests.support.waiting import LIMIT


def read_saved_file(archive, name="output.txt"):
    with tarfile.open(archive) as tar:
        return tar.extractfile(name).read()


def read_manifest(archive):
    return json.loads(read_saved_file(archive, "manifest.json"))


def read_saved_texts(archive):
    return re.findall(" - message: (.*)", read_saved_file(archive).decode())


def find_address(project):
    host, _, port = project.rows("ps")[0]["client_address"].rpartition(":")
    return host, int(port)


def ask_node(project, **request):
    with socket.create_connection(find_address(project), LIMIT) as connection, connection.makefile("rb") as replies:
        connection.sendall(json.dumps(request).encode() + b"\n")
        return json.loads(replies.readline())
