"""Text for a terminal or a pipe: the streams, progress, wrapping, escaping, and the commands that votesync suggests."""
