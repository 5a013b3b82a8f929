"""Finds the buffers and sockets that only the garbage collector would free, because a reference cycle holds them."""

import asyncio
import contextlib
import gc
import socket
import ssl
import sys
import threading
import types
import weakref
from collections import defaultdict

BUFFER_BYTES = 1024  # a smaller string is a name or an error message
_PACKAGES = ("node_runtime.", "votesync.")


@contextlib.contextmanager
def forbid_cycles(*foreign):
    """Run a block with the collector off, and fail if `find_cycles` finds something after it.

    Do the work in a function, since a local variable of the test would keep its objects from being garbage.
    `foreign` names cycles that another package makes without any code of ours.
    """
    gc.collect()
    gc.disable()
    older = gc.get_objects()  # kept alive, so that what an earlier test has left cannot turn into this block's garbage
    try:
        yield
        cycles = [line for line in find_cycles() if not any(f"cycle {cycle} holds" in line for cycle in foreign)]
    finally:
        older.clear()
        gc.enable()
    assert not cycles, "\n".join(cycles)


def find_cycles():
    """Collect the garbage, and describe each cycle in it that holds a buffer, a socket or an instance of a class of ours.

    Our instances count even while they are small, since other input may fill them.
    """
    garbage, generators = _collect_garbage()
    found = {f"a cycle holds the unfinished {name}" for name in generators}
    holders = defaultdict(list)
    for item in garbage:
        for part in gc.get_referents(item):
            holders[id(part)].append(item)
    held = defaultdict(set)
    for item in garbage:
        buffers = list(_find_buffers(item))
        costly = [item, *buffers] if _is_costly(item) else buffers
        if costly:
            cycle = _find_cycle_above(item, holders)
            if buffers or not _is_closed_transport(cycle):
                held[" -> ".join(map(_name_object, cycle))].update(map(_name_object, costly))
    found.update(f"the cycle {cycle} holds {', '.join(sorted(names))}" for cycle, names in held.items())
    return sorted(found)


def _collect_garbage():
    """Return the unreachable objects, and the names of the unfinished generators and coroutines among them.

    The collector closes these first, which may free their whole cycle. So they are noticed through weak references.
    """
    generators = []
    thread = threading.get_ident()
    is_collecting = False

    def watch(generator):
        name = generator.__qualname__

        def note_end(_):
            if is_collecting and threading.get_ident() == thread:
                generators.append(name)

        return weakref.ref(generator, note_end)

    watches = [watch(item) for item in gc.get_objects() if _is_suspended(item)]
    is_collecting = True
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    watches.clear()
    garbage = gc.garbage[:]
    gc.garbage.clear()
    return garbage, generators


def _is_suspended(item):
    kind = type(item)
    return (kind is types.GeneratorType and item.gi_suspended) or (kind is types.CoroutineType and item.cr_suspended)


def _find_buffers(item):
    """Yield the buffers of an object, also from tuples and dictionaries of plain values, which the collector does not list."""
    for part in gc.get_referents(item):
        if (type(part) in (bytes, bytearray, str) and sys.getsizeof(part) >= BUFFER_BYTES) or type(part) is ssl.MemoryBIO:
            yield part
        elif type(part) in (tuple, dict) and not gc.is_tracked(part):
            yield from _find_buffers(part)


def _is_costly(item):
    kind = type(item)
    return issubclass(kind, socket.socket | ssl.SSLObject | memoryview) or kind.__module__.startswith(_PACKAGES)


def _is_closed_transport(cycle):
    """Whether this is asyncio's own cycle: a transport stores one of its methods, and so keeps its closed socket."""
    transports = [item for item in cycle if type(item) not in (dict, types.MethodType)]
    if len(transports) != 1 or not isinstance(transports[0], asyncio.Transport):
        return False
    return type(transports[0]).__module__.startswith("asyncio.") and transports[0].get_protocol() is None


def _find_cycle_above(item, holders):
    """Return a cycle that holds an object of the garbage, in which each object has a holder."""
    path = {}
    while id(item) not in path:
        path[id(item)] = item
        item = holders.get(id(item), [item])[0]
    cycle = list(path.values())[list(path).index(id(item)) :][::-1]
    first = min(range(len(cycle)), key=lambda index: _name_object(cycle[index]))
    return cycle[first:] + cycle[:first]


def _name_object(item):
    if type(item) is types.FrameType:
        return f"frame of {item.f_code.co_qualname}"
    if type(item) in (types.MethodType, types.FunctionType):
        return item.__qualname__
    return type(item).__qualname__
