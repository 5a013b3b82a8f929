"""Small immutable records that are created thousands of times per second."""

from dataclasses import dataclass, field
from typing import dataclass_transform


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def value_class[T](cls: type[T]) -> type[T]:
    """Make a class a dataclass with slots, which the type checker treats as frozen.

    It is not frozen at run time, because that would make instances four times as expensive to create.
    """
    return dataclass(slots=True, unsafe_hash=True)(cls)
