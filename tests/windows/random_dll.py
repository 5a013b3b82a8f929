"""Writes bcryptprimitives.dll, which Wine 8 lacks and every extension in Rust needs: python random_dll.py FILE

The library has no code. Its one function is another name for one that Wine has.
"""

import struct
import sys
from pathlib import Path

ADDRESS = 0x1000  # of its only section, which is the table of exports
NAMES = b"bcryptprimitives.dll\0ProcessPrng\0advapi32.SystemFunction036\0"


def build_library():
    library, function, target = (ADDRESS + 50 + NAMES.index(name) for name in (b"bcrypt", b"Process", b"advapi"))
    table = struct.pack("<12x7I", library, 1, 1, 1, ADDRESS + 40, ADDRESS + 44, ADDRESS + 48)
    exports = table + struct.pack("<IIH", target, function, 0) + NAMES
    file_header = struct.pack("<4sHH12xHH", b"PE", 0x8664, 1, 240, 0x2022)
    layout = struct.pack("<H22xQII8xHH4xII4xHH36xI", 0x20B, 0x180000000, 0x1000, 0x200, 6, 0, 0x2000, 0x200, 3, 0x160, 16)
    directories = struct.pack("<II120x", ADDRESS, len(exports))
    section = struct.pack("<8sIIII12xI", b".edata", len(exports), ADDRESS, 0x200, 0x200, 0x40000040)
    headers = struct.pack("<2s58xI", b"MZ", 64) + file_header + layout + directories + section
    return headers.ljust(0x200, b"\0") + exports.ljust(0x200, b"\0")


if __name__ == "__main__":
    Path(sys.argv[1]).write_bytes(build_library())
