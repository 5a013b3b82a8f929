"""Marks for the tests of the command line that cannot run on Windows."""

import pytest

from node_runtime.platform import IS_POSIX

needs_symlinks = pytest.mark.skipif(not IS_POSIX, reason="Windows allows symbolic links only with a privilege")
needs_posix_paths = pytest.mark.skipif(not IS_POSIX, reason="what it is compared with was recorded with POSIX paths")
needs_flock = pytest.mark.skipif(not IS_POSIX, reason="the code runs only in containers, and Windows has no flock")
