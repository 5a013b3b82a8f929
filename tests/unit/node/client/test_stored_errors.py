"""The copy of a stored error is all that a program sees of it."""

import errno
import inspect
import socket
import ssl

import pytest

import votesync
from node_runtime.client.stored_errors import copy_error
from node_runtime.errors import NodeError


def list_subclasses(base):
    return [base, *(each for child in base.__subclasses__() for each in list_subclasses(child))]


def check_copy(error):
    copied = copy_error(error)
    assert copied is not error
    assert (type(copied), str(copied)) == (type(error), str(error))
    for name in dir(error):
        if not name.startswith("__") and not callable(value := getattr(error, name, None)):
            assert getattr(copied, name, None) == value


def test_each_error_of_votesync_keeps_its_type_text_and_fields():
    for kind in {votesync.Unknown, votesync.ReadDenied, *list_subclasses(NodeError)}:
        has_fields = inspect.isfunction(kind.__init__)
        error = kind(*inspect.getfullargspec(kind).args[1:]) if has_fields else kind("text")
        error.added_later = 1
        check_copy(error)


@pytest.mark.parametrize(
    "error",
    [
        OSError(errno.ENOENT, "No such file", "first", None, "second"),
        socket.gaierror(socket.EAI_NONAME, "Name not known"),
        ssl.SSLCertVerificationError(1, "verify failed"),
        UnicodeEncodeError("idna", "a..b", 1, 2, "label empty"),
    ],
)
def test_an_error_of_the_system_does_too(error):
    check_copy(error)
