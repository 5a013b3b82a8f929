"""Finds the regular expressions of the product in its source, and derives long inputs from each that nearly match it."""

import ast
import importlib
import itertools
import re
from collections.abc import Iterator
from pathlib import Path
from re import _compiler, _parser
from typing import NamedTuple

from tests.support.growth import LongInput

ROOT = Path(__file__).resolve().parents[2]
_PACKAGES = ("node_runtime", "votesync", "votesync_cli")
_ANCHORED = {"match", "fullmatch"}
_FLAGS_POSITION = {"compile": 1, "match": 2, "fullmatch": 2, "search": 2, "findall": 2, "finditer": 2, "split": 3, "sub": 4}
_ATOMS = (_parser.LITERAL, _parser.NOT_LITERAL, _parser.IN, _parser.ANY)
_REPEATS = (_parser.MAX_REPEAT, _parser.MIN_REPEAT, _parser.POSSESSIVE_REPEAT)
_COMMON_CHARACTERS = "a1A _-.\t\n\r!"
_ENDS = ("", "\0\n\0")


class Use(NamedTuple):
    """A pattern, and how the product applies it: with `match`, with `fullmatch`, or at every position, which is `search`."""

    place: str
    pattern: re.Pattern
    method: str

    def apply(self, text: str) -> object:
        """Apply the pattern to a text."""
        subject = text.encode("latin-1", "replace") if isinstance(self.pattern.pattern, bytes) else text
        return self.pattern.findall(subject) if self.method == "search" else getattr(self.pattern, self.method)(subject)


def find_uses() -> Iterator[Use]:
    """Yield each pattern that is passed to a function of `re`, once for each way in which it is applied."""
    files = [file for package in _PACKAGES for file in sorted((ROOT / package).rglob("*.py"))]
    sources = {file: file.read_text("utf-8") for file in files}
    for file, source in sources.items():
        if not re.search(r"\bre\.", source):
            continue
        module = ".".join(file.relative_to(ROOT).with_suffix("").parts)
        for call, parent in _find_calls(ast.parse(source)):
            methods = {call.func.attr}
            if isinstance(parent, ast.Attribute):
                methods = {parent.attr}
            elif call.func.attr == "compile" and isinstance(parent, ast.Assign):
                name = ast.unparse(parent.targets[0])
                users = sources.values() if name[0].isupper() else [source]
                methods = {method for text in users for method in _find_methods(name, text)} or methods
            pattern = _evaluate(call, vars(importlib.import_module(module)))
            for method in sorted({method if method in _ANCHORED else "search" for method in methods}):
                yield Use(f"{file.relative_to(ROOT)}:{call.lineno}", pattern, method)


def _find_calls(tree):
    for parent in ast.walk(tree):
        for node in ast.iter_child_nodes(parent):
            is_call = isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute)
            if is_call and node.func.attr in _FLAGS_POSITION and ast.unparse(node.func.value) == "re":
                yield node, parent


def _find_methods(name, source):
    """Return the methods of `name` that the source calls. A pattern that is passed on may be used in any way."""
    if name not in source:
        return set()
    code = re.sub(r"(?m)^from .*", "", source)
    return set(re.findall(rf"\b{re.escape(name)}\b(?! =)\.?(\w*)", code)) - {"pattern"}


def _evaluate(call, namespace):
    position = _FLAGS_POSITION[call.func.attr]
    flags = [*call.args[position:], *(keyword.value for keyword in call.keywords if keyword.arg == "flags")]
    return re.compile(*(_evaluate_part(node, namespace) for node in (call.args[0], *flags)))


def _evaluate_part(node, namespace):
    """Return the value of an expression. A word stands for each part that is known only when the product runs."""
    try:
        return eval(ast.unparse(node), dict(namespace))
    except NameError:
        match node:
            case ast.JoinedStr(values):
                return "".join(str(_evaluate_part(value, namespace)) for value in values)
            case ast.FormattedValue(value):
                return _evaluate_part(value, namespace)
            case ast.BinOp(left, ast.Add(), right):
                return _evaluate_part(left, namespace) + _evaluate_part(right, namespace)
            case ast.BinOp(left, ast.Mod()):
                return _evaluate_part(left, namespace).replace(b"%d", b"1").replace(b"%b", b"word")
        return "word"


class _Piece(NamedTuple):
    text: str
    begins_repeat: bool = False


def derive_inputs(pattern: re.Pattern) -> list[LongInput]:
    """Return texts that begin like a match, and then repeat a character or a longer part of it, and never finish it."""
    tree = _parser.parse(pattern.pattern, pattern.flags)
    inputs = {}
    for pieces in _Examples(tree).of_sequence(tree):
        texts = [piece.text for piece in pieces]
        starts = {0, *(index for index, piece in enumerate(pieces) if piece.begins_repeat)}
        for start in starts:
            for stop in range(start + 1, len(texts) + 1):
                if repeated := "".join(texts[start:stop]):
                    inputs |= {LongInput("".join(texts[:start]), repeated, end): None for end in _ENDS}
    return list(inputs)


class _Examples:
    """Makes texts that match a parsed pattern, with each of its alternatives in at least one of them."""

    def __init__(self, tree):
        self._state = tree.state
        atoms = list(self._find_atoms(tree))
        characters = [*_COMMON_CHARACTERS, *(character for atom in atoms for character in _name_characters(atom))]
        matchers = [self._compile(atom) for atom in {repr(atom): atom for atom in atoms}.values()]
        # Of the characters that no part of the pattern tells apart, one is enough.
        kinds = {tuple(bool(matches(character)) for matches in matchers): character for character in reversed(characters)}
        self._alphabet = sorted(kinds.values(), key=characters.index)

    def _find_atoms(self, value):
        if isinstance(value, tuple) and value and any(value[0] is atom for atom in _ATOMS):
            yield value
        elif isinstance(value, tuple | list | _parser.SubPattern):
            for part in value:
                yield from self._find_atoms(part)

    def _compile(self, atom):
        return _compiler.compile(_parser.SubPattern(self._state, [atom])).match

    def of_sequence(self, items):
        """Return the first example of every item, and then the same with one item varied at a time."""
        choices = []
        for is_literal, group in itertools.groupby(items, lambda item: item[0] is _parser.LITERAL):
            if is_literal:
                choices.append([[_Piece("".join(chr(code) for _, code in group))]])
            else:
                choices += [self._of_item(*item) for item in group]
        usual = [choice[0] for choice in choices]
        varied = [[*usual[:at], other, *usual[at + 1 :]] for at, choice in enumerate(choices) for other in choice[1:]]
        return [[piece for part in parts for piece in part] for parts in (usual, *varied)]

    def _of_item(self, operator, argument):
        if operator in _ATOMS:
            return [[_Piece(character)] for character in filter(self._compile((operator, argument)), self._alphabet)]
        if operator in _REPEATS:
            minimum, maximum, body = argument
            mark = [_Piece("", begins_repeat=True)] if maximum is _parser.MAXREPEAT else []
            examples = self.of_sequence(body)
            if minimum > 1:
                examples = [[_Piece("".join(piece.text for piece in example) * minimum)] for example in examples]
            return [mark + example for example in examples] + ([[]] if minimum == 0 else [])
        if operator is _parser.BRANCH:
            return [example for branch in argument[1] for example in self.of_sequence(branch)]
        if operator in (_parser.SUBPATTERN, _parser.ASSERT):
            return self.of_sequence(argument[-1])
        if operator is _parser.ATOMIC_GROUP:
            return self.of_sequence(argument)
        if argument is _parser.AT_BEGINNING or argument is _parser.AT_END:
            return [[], [_Piece("\n")]]
        return [[]]


def _name_characters(atom):
    """Yield the characters that an atom names."""
    operator, argument = atom
    if operator in (_parser.LITERAL, _parser.NOT_LITERAL):
        yield chr(argument)
    elif operator is _parser.RANGE:
        yield chr(argument[0])
    elif operator is _parser.IN:
        for member in argument:
            yield from _name_characters(member)
