"""`votesync demo`: scenarios for a class, and the player that runs them on a cluster of their own."""
