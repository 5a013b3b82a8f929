"""The names of a project's directories. Users' scripts and stored projects rely on them, so they never change."""

SHARED_DIR_NAME = "shared_data"  # beside the compose file; it has the shared file and the histories
STATE_DIR_NAME = ".votesync"  # beside the compose file; it has the journals, the runs and votesync's other files
MARKER_DIR = ".votesync"  # in the shared directory; it has the files that say which nodes have had a journal
STATE_NAME = "state"  # in the data directory of a node: its term and its vote
LINKS_HOST_FILE = "host"  # in the data directory of the links: the host name under which they were last started
ARRIVALS_FILE = ".arrivals"  # beside the histories; in it, the clients meet before they begin
