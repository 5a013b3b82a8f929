"""The real disk, for tests of the command line that write journals. No node runs on Windows, but these tests do."""

import os
import sys

from node_runtime.disk.storage import OsStorage

_SHARE_READ_WRITE_DELETE = 7


class PortableStorage(OsStorage):
    """Its files can be renamed while they are open, which Windows allows only on request."""

    def open(self, path, *, create=False):
        descriptor = super().open(path, create=create)
        if sys.platform != "win32":
            return descriptor
        import _winapi
        import msvcrt

        os.close(descriptor)
        access = _winapi.GENERIC_READ | _winapi.GENERIC_WRITE
        handle = _winapi.CreateFile(path, access, _SHARE_READ_WRITE_DELETE, 0, _winapi.OPEN_EXISTING, 0, 0)
        return msvcrt.open_osfhandle(handle, os.O_RDWR | os.O_BINARY)
