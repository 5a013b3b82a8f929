"""`votesync compare`: what an entry costs with different node implementations, and which faults they survive."""
