"""The proxy between nodes that users wrote. It records their messages and injects faults."""
