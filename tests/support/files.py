"""Finding the files that a test checks."""


def find_files(directory, pattern):
    """Return the paths that match, sorted. Fail if there are none, since a check of every one of them would then pass."""
    paths = sorted(directory.glob(pattern))
    assert paths, f"nothing in {directory} matches {pattern}"
    return paths
