"""Generates the mutants of a module's functions, and compiles some of them into it, each behind a switch. Does no I/O."""

import ast
import copy
import hashlib
from collections import Counter
from dataclasses import dataclass

SWITCH = "__is_mutant_on__"
COMPARISONS = {
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
    ast.Is: ast.IsNot,
    ast.IsNot: ast.Is,
    ast.In: ast.NotIn,
    ast.NotIn: ast.In,
}
OPERATORS = {
    ast.Add: ast.Sub,
    ast.Sub: ast.Add,
    ast.Mult: ast.FloorDiv,
    ast.FloorDiv: ast.Mult,
    ast.BitAnd: ast.BitOr,
    ast.BitOr: ast.BitAnd,
}
FUNCTIONS = {"min": "max", "max": "min", "any": "all", "all": "any"}


@dataclass(frozen=True)
class Change:
    """One mutant. Its name has no line number, so it outlasts edits elsewhere in the module."""

    name: str
    module: str
    old: ast.AST
    new: ast.AST


def replace_fields(node, **fields):
    return type(node)(**dict(ast.iter_fields(node)) | fields)


def list_replacements(node):
    """Yield each wrong form of an expression or a statement."""
    match node:
        case ast.Compare(ops=operators):
            for index, operator in enumerate(operators):
                yield replace_fields(node, ops=[*operators[:index], COMPARISONS[type(operator)](), *operators[index + 1 :]])
        case ast.BoolOp(values=values):
            for index in range(len(values)):
                others = values[:index] + values[index + 1 :]
                yield others[0] if len(others) == 1 else replace_fields(node, values=others)
        case ast.UnaryOp(op=ast.Not()):
            yield node.operand
        case ast.BinOp() | ast.AugAssign() if type(node.op) in OPERATORS:
            yield replace_fields(node, op=OPERATORS[type(node.op)]())
        case ast.Constant(value=bool()):
            yield ast.Constant(not node.value)
        case ast.Constant(value=int()):
            yield ast.Constant(node.value + 1)
        case ast.Call(func=ast.Name(id=name)) if name in FUNCTIONS:
            yield replace_fields(node, func=ast.Name(FUNCTIONS[name], ast.Load()))
        case ast.Expr(value=ast.Call()) | ast.Raise() | ast.Assign(targets=[ast.Attribute() | ast.Subscript()]):
            yield ast.Pass()
        case ast.Continue():
            yield ast.Break()
        case ast.Break():
            yield ast.Continue()


def list_mutations(node, function=""):
    """Yield the function, the old node and the new node of each mutation in the body of a function."""
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        for statement in node.body:
            yield from list_mutations(statement, node.name)
        return
    if isinstance(node, ast.pattern | ast.Assert):
        return
    if function:
        yield from ((function, node, new) for new in list_replacements(node))
        if isinstance(node, ast.If | ast.IfExp):
            yield function, node.test, ast.Constant(False)
        if isinstance(node, ast.comprehension):
            yield from ((function, condition, ast.Constant(True)) for condition in node.ifs)
    for child in ast.iter_child_nodes(node):
        if child is not getattr(node, "annotation", None):
            yield from list_mutations(child, function)


def list_changes(module, tree):
    """Yield all mutants of a module."""
    counts = Counter()
    for function, old, new in list_mutations(tree):
        name = f"{module} {function}: {ast.unparse(old)} -> {ast.unparse(new)}"
        counts[name] += 1
        yield Change(name if counts[name] == 1 else f"{name} ({counts[name]})", module, old, new)


def draw_sample(changes, seed, count):
    """Return a random sample. It is drawn by a hash of the names, so an edit of the source keeps most of a seed's sample."""
    return sorted(changes, key=lambda change: hashlib.sha256(f"{seed} {change.name}".encode()).digest())[:count]


def insert_switches(tree, changes):
    """Rewrite a tree, so that it calls the global function SWITCH with a mutant's name to choose between the two forms."""
    forms = {}
    for change in changes:
        forms.setdefault(change.old, []).append((change.name, copy.deepcopy(change.new)))

    class Inserter(ast.NodeTransformer):
        def visit(self, node):
            result = self.generic_visit(node)
            for name, new in forms.get(node, ()):
                is_on = ast.Call(ast.Name(SWITCH, ast.Load()), [ast.Constant(name)], [])
                result = ast.If(is_on, [new], [result]) if isinstance(node, ast.stmt) else ast.IfExp(is_on, new, result)
                ast.copy_location(result, node)
            return result

    return ast.fix_missing_locations(Inserter().visit(tree))
