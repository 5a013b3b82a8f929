"""`votesync top` and `who`: `watch` takes a `snapshot` of the cluster, which is shown as `text` or on a full `screen`."""
