"""What should run, and what does.

`project` is the desired state, in the compose file and the project's own files. `engines` start and observe the services, and
`deploy` brings what runs to the desired state. Each imports only those named before it.
"""
