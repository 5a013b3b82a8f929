"""Bringing a cluster to the state that its compose file describes: planning, rollout, readiness and membership."""
