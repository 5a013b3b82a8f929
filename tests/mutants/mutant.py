"""A deliberate defect: a small patch of one source file that breaks one invariant."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Mutant:
    """Replaces `old`, which occurs exactly once in `file` (relative to node_runtime/), with `new`. `tests` should catch it."""

    name: str
    invariant: str
    file: str
    old: str
    new: str
    tests: tuple[str, ...]

    def apply(self, root: Path) -> None:
        """Patch the copy of the package under `root`.

        Raises: PatchError if the patch no longer applies.
        """
        path = root / "node_runtime" / self.file
        text = path.read_text("utf-8")
        found = text.count(self.old)
        if found != 1:
            raise PatchError(f"{self.name}: {self.old!r} occurs {found} times in {self.file}, not once. Fix the patch.")
        text = text.replace(self.old, self.new)
        try:
            compile(text, str(path), "exec")
        except SyntaxError as error:
            raise PatchError(f"{self.name}: the patched {self.file} is not valid Python: {error}. Fix the patch.") from error
        path.write_text(text, "utf-8")


class PatchError(Exception):
    """A patch no longer applies to the code."""
