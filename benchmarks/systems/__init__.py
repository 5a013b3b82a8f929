"""The systems that are measured side by side: `ALL`, in the order of the table."""

from benchmarks.systems.base import System
from benchmarks.systems.etcd import EtcdLock, EtcdPuts
from benchmarks.systems.limits import LIMITS
from benchmarks.systems.pysyncobj import PySyncObj
from benchmarks.systems.redis import RedisLock
from benchmarks.systems.votesync import Votesync

ALL: tuple[System, ...] = (
    Votesync("turns"),
    Votesync("winner"),
    EtcdLock(),
    EtcdPuts(),
    PySyncObj(batching=True, synced=True),
    PySyncObj(batching=False, synced=True),
    PySyncObj(batching=True, synced=False),
    PySyncObj(batching=False, synced=False),
    RedisLock(),
    *LIMITS,
)
