"""`votesync live`: serves an interactive page for a running cluster or a recorded run."""
