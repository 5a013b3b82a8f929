"""`votesync explain`: `lookup` finds a message, and `explanation` says why it is where it is."""
