"""What verbs do to a cluster, without options or output, so that no verb has to call another one."""
