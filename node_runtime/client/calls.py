"""The calls that a program makes on a log, as the writer queues them, and their results. No I/O."""

import math
from collections.abc import Callable, Sequence

from node_runtime.client.session import Message
from node_runtime.errors import ClientError
from node_runtime.protocol.blocks import find_text_problem


class Call:
    """A call that ends by `deadline`, with `error` if it failed. The thread that drives the writer then calls `on_done`."""

    messages: Sequence[Message] = ()
    is_done = False
    is_abandoned = False  # the caller no longer waits, so the call must not begin
    was_refused = False  # a node has refused the credentials, and the writer has then looked them up again for this call
    session = ""  # set when the call begins
    error: Exception | None = None
    on_done: Callable[[Call], object] | None = None
    wake_caller: Callable[[], object] | None = None  # called after `on_done`

    def __init__(self, deadline: float = math.inf) -> None:
        self.deadline = deadline

    def finish(self, error: Exception | None = None) -> None:
        """End the call, unless it has already ended."""
        if self.is_done:
            return
        self.error = error
        self.is_done = True
        if self.on_done is not None:
            self.on_done(self)
        if self.wake_caller is not None:
            self.wake_caller()

    def advance_times_to(self, time: int) -> None:
        """Raise the messages' times to at least `time`. A node needs an extra round whenever a session's times go back."""
        for message in self.messages:
            message.time = max(message.time, time)

    def first_unacknowledged(self) -> Message | None:
        """Return the first message that is not known to be in the file."""
        return next((message for message in self.messages if message.node is None), None)


class Append(Call):
    """Appends the texts before the first invalid one; `text_error` says what is wrong with that one."""

    text_error: str | None = None
    has_wrong_type = False  # the invalid one is not a str

    def __init__(self, texts: Sequence[str], stamp: int, deadline: float) -> None:
        self.deadline = deadline
        messages: list[Message] = []
        self.messages = messages
        for text in texts:
            fault = find_text_problem(text)
            if fault is not None:
                self.text_error = f"message: {fault}"
                break
            messages.append(Message(text, stamp))


class Flush(Call):
    """Ends when all earlier calls have ended and all that was sent is acknowledged."""


class AwaitCalls(Call):
    """Ends when all earlier calls have ended, whatever their outcome."""


class CloseLater(AwaitCalls):
    """Ends the session when all earlier calls have ended."""


class Close(Call):
    """Ends all earlier calls with `Closed`, and the session. A later call begins a new session."""


class Cancel(Call):
    """Ends a call whose caller no longer waits. Its messages are withdrawn unless a node may have them."""

    def __init__(self, call: Call) -> None:
        super().__init__()
        self.call = call


class Closed(ClientError):
    """The error of a call whose log was closed."""
