"""The client port: connections, their limits, and the JSON, text and HTTP protocols."""
