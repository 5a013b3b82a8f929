"""The desired state: the cluster's specification, the compose file, and the project's own files."""
