"""Parses YAML into PyYAML's nodes, which know their lines, and refuses a text that expands beyond the limits.

The parser is libyaml, on which docker compose's parser is based. Unlike PyYAML's own, it allows tabs between tokens.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import yaml

from votesync_cli.cluster.project.compose.limits import MAX_DEPTH, MAX_VALUES, SIMPLIFY_HINT
from votesync_cli.errors import ComposeFileError
from votesync_cli.support.debug_log import log_suppressed_error

UNQUOTED = "!unquoted"  # the tag of a scalar without quotes and without a tag of its own
NO_BREAK_SPACE = "\xa0"  # text that was copied from a web page has them; YAML treats them as letters
USE_PLAIN_SPACES = "Replace it with an ordinary space."

_LIBYAML = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # every wheel of PyYAML has it


@lru_cache(maxsize=8)  # a `Cluster` reads the same file again for most of its calls
def parse_documents(name: str, text: str) -> tuple[yaml.Node, ...]:
    """Return the root of each document in the text of the file `name`.

    Raises: ComposeFileError.
    """
    if forbidden := yaml.reader.Reader.NON_PRINTABLE.search(text):
        line = text.count("\n", 0, forbidden.start()) + 1
        raise ComposeFileError(name, line, f"the character {forbidden[0]!r} is not allowed.", "")
    try:
        return _TreeBuilder(name).build(yaml.parse(text, _LIBYAML))
    except yaml.MarkedYAMLError as error:
        # A generated file may have an emoji as two escaped surrogates, which only PyYAML's own parser reads.
        if "Unicode character escape" not in str(error.problem):
            raise _syntax_error(error, name, text) from None
        log_suppressed_error()
    try:
        return _TreeBuilder(name).build(yaml.parse(text, yaml.SafeLoader))
    except yaml.MarkedYAMLError as error:
        raise _syntax_error(error, name, text) from None
    except (ValueError, OverflowError) as error:
        raise ComposeFileError(name, 1, f"invalid YAML: {error}.", "") from None


def _syntax_error(error: yaml.MarkedYAMLError, name: str, text: str) -> ComposeFileError:
    mark = error.problem_mark or error.context_mark
    line = mark.line + 1 if mark else 1
    reason = ", ".join(filter(None, (error.context, error.problem)))
    lines = text.split("\n")
    line_text = "".join(lines[line - 1 : line])
    if line_text.lstrip(" ").startswith("\t"):
        return ComposeFileError(name, line, "invalid YAML: the line is indented with a tab.", "Indent with spaces.")
    if line_text.startswith("```"):
        return ComposeFileError(name, line, "invalid YAML: the line is a code fence of Markdown.", "Remove it.")
    # A key with such a space after its colon runs on into the next line, where the parser gives up.
    for number in range(max(line - 1, 1), min(line, len(lines)) + 1):
        if NO_BREAK_SPACE in lines[number - 1]:
            return ComposeFileError(name, number, "invalid YAML: the line has a no-break space (U+00A0).", USE_PLAIN_SPACES)
    return ComposeFileError(name, line, f"invalid YAML: {reason}.", "")


@dataclass(slots=True)
class _Subtree:
    """A node with its size and height, where each alias counts as the value that it refers to."""

    node: yaml.Node
    size: int = 1
    height: int = 1
    is_complete: bool = False


class _TreeBuilder:
    """Builds nodes from the events of a parser. An alias shares its node with the anchor, so nothing is copied."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._roots: list[yaml.Node] = []
        self._open: list[_Subtree] = []  # the lists and mappings around the next value
        self._anchors: dict[str, _Subtree] = {}
        self._size = 0

    def build(self, events: Iterable[Any]) -> tuple[yaml.Node, ...]:
        """Return the root of each document."""
        for event in events:
            if isinstance(event, yaml.AliasEvent):
                self._add(self._resolve_alias(event))
            elif isinstance(event, yaml.ScalarEvent):
                self._add(self._begin(event))
            elif isinstance(event, yaml.CollectionStartEvent):
                self._open.append(self._begin(event))
            elif isinstance(event, yaml.CollectionEndEvent):
                self._add(self._end())
        return tuple(self._roots)

    def _begin(self, event: Any) -> _Subtree:
        subtree = _Subtree(_new_node(event))
        self._count(subtree, event)
        if event.anchor is not None:
            self._anchors[event.anchor] = subtree
        return subtree

    def _end(self) -> _Subtree:
        subtree = self._open.pop()
        if isinstance(subtree.node, yaml.MappingNode):
            items = subtree.node.value
            subtree.node.value = list(zip(items[::2], items[1::2], strict=True))
        return subtree

    def _resolve_alias(self, event: Any) -> _Subtree:
        line = event.start_mark.line + 1
        subtree = self._anchors.get(event.anchor)
        if subtree is None:
            raise ComposeFileError(self._name, line, f"invalid YAML: there is no anchor &{event.anchor} before this alias.", "")
        if not subtree.is_complete:
            raise ComposeFileError(self._name, line, "this value contains itself.", "")
        self._count(subtree, event)
        return subtree

    def _count(self, subtree: _Subtree, event: Any) -> None:
        line = event.start_mark.line + 1
        self._size += subtree.size
        if self._size > MAX_VALUES:
            problem = f"with its aliases expanded, the file has more than {MAX_VALUES:,} values."
            raise ComposeFileError(self._name, line, problem, SIMPLIFY_HINT)
        if len(self._open) + subtree.height > MAX_DEPTH:
            problem = f"lists and mappings are nested more than {MAX_DEPTH} levels deep."
            raise ComposeFileError(self._name, line, problem, SIMPLIFY_HINT)

    def _add(self, subtree: _Subtree) -> None:
        """Append a finished subtree to the list or mapping around it."""
        subtree.is_complete = True
        if not self._open:
            self._roots.append(subtree.node)
            return
        parent = self._open[-1]
        parent.node.value.append(subtree.node)
        parent.size += subtree.size
        parent.height = max(parent.height, subtree.height + 1)


def _new_node(event: Any) -> yaml.Node:
    tag = event.tag or ""
    mark = event.start_mark
    if isinstance(event, yaml.MappingStartEvent):
        return yaml.MappingNode(tag, [], mark, mark)
    if isinstance(event, yaml.SequenceStartEvent):
        return yaml.SequenceNode(tag, [], mark, mark)
    if not tag and not event.style:
        tag = UNQUOTED
    return yaml.ScalarNode(tag, event.value, mark, mark)
