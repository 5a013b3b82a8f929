"""The images of a project on a Docker Engine: how they are built, pulled, compared, tagged and removed.

`provision` prepares them for the SDK, and `composed_builds` for Compose.
"""
