"""The clocks of the client library, which keep running while a test freezes the time.

freezegun and `mock.patch` replace the functions of the module `time`. With those, no timeout would expire, and a history would
have times that `verify` cannot compare with those of other clients. Only the time of a message comes from the program's clock.
"""

import importlib.machinery
import importlib.util
import time
from collections.abc import Callable

# A second instance of the module has the original functions, even if the time is frozen already during this import.
_time = importlib.util.module_from_spec(time.__spec__)
importlib.machinery.BuiltinImporter.exec_module(_time)

monotonic: Callable[[], float] = _time.monotonic
unix_time: Callable[[], float] = _time.time
