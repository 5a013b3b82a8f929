"""The tracer's tables of system calls, against the kernel headers that Debian has for each processor."""

import shutil
import subprocess
from pathlib import Path

import pytest

from votesync_cli.chaos.slow.tracer_program import ARCHITECTURES, CALL_NUMBERS


def expand_macros(triplet, names):
    """Return the value of each of these macros, or None if the headers do not define it."""
    headers = Path("/usr", triplet, "include")
    if not (headers.is_dir() and shutil.which("cpp")):
        pytest.skip("needs the packages cpp, linux-libc-dev-amd64-cross and linux-libc-dev-arm64-cross")
    source = "#include <asm/unistd.h>\n#include <linux/audit.h>\n" + "".join(f"value {name}\n" for name in names)
    command = ["cpp", "-P", "-nostdinc", "-undef", "-D__LP64__", f"-I{headers}"]
    lines = subprocess.run(command, input=source, capture_output=True, text=True, check=True).stdout.splitlines()
    values = [line.removeprefix("value ") for line in lines if line.startswith("value ")]
    flags = [value.strip("()").split("|") for value in values]
    return {name: None if name in each else sum(int(flag, 0) for flag in each) for name, each in zip(names, flags, strict=True)}


@pytest.mark.parametrize(
    ("column", "triplet", "macro"),
    [(0, "x86_64-linux-gnu", "AUDIT_ARCH_X86_64"), (1, "aarch64-linux-gnu", "AUDIT_ARCH_AARCH64")],
)
def test_each_number_is_that_of_the_kernels_headers(column, triplet, macro):
    ours = {f"__NR_{name}": numbers[column] for name, numbers in CALL_NUMBERS.items()} | {macro: ARCHITECTURES[column]}
    assert ours == expand_macros(triplet, list(ours))
