"""Creates a cluster, or brings a running one up to date. Begin with `steps`."""
