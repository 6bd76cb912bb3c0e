"""A generated request, in parts that can be dropped without making its answer depend on chance."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import TypeVar

Item = TypeVar("Item")
Parameters = tuple[tuple[str, str], ...]
# The fields that tell all rows apart. It is empty for a single row, and None if rows may be equal.
Key = tuple[str, ...] | None
SPAN_KEY = ("_time",)


@dataclass(frozen=True)
class Condition:
    form: str
    # With operands, `{}` stands for each.
    template: str
    operands: tuple["Condition", ...] = ()

    def __str__(self) -> str:
        return self.template.format(*self.operands) if self.operands else self.template


class Order(Enum):
    """What a pipe does to the order of rows."""

    DEFINES = auto()
    KEEPS = auto()
    LOSES = auto()


@dataclass(frozen=True)
class Pipe:
    form: str
    text: str
    key_before: Key
    key_after: Key
    order: Order
    # Its result is defined only because `key_before` tells the rows apart.
    needs_key: bool = False
    # Variants with fewer arguments.
    simpler_texts: tuple[str, ...] = ()
    is_required: bool = False


@dataclass(frozen=True)
class Request:
    tenant: str
    endpoint: str
    options: str
    conditions: tuple[Condition, ...]
    pipes: tuple[Pipe, ...]
    required: Parameters
    optional: Parameters

    @property
    def query(self) -> str:
        conditions = " ".join(map(str, self.conditions)) or "*"
        return self.options + " | ".join([conditions, *(pipe.text for pipe in self.pipes)])

    @property
    def parameters(self) -> Parameters:
        return (("query", self.query), *self.required, *self.optional)

    @property
    def is_ordered(self) -> bool:
        orders = [pipe.order for pipe in self.pipes if pipe.order != Order.KEEPS]
        return orders[-1:] == [Order.DEFINES]

    @property
    def forms(self) -> list[str]:
        parts = [*(condition.form for condition in self.conditions), *(pipe.form for pipe in self.pipes)]
        return sorted({*parts, *(f"{name}=" for name, _ in self.optional), *(["options"] if self.options else [])})

    def __str__(self) -> str:
        return f"{self.endpoint} {self.query}" + "".join(f"  &{name}={value}" for name, value in self.parameters[1:])

    def simplifications(self) -> Iterator["Request"]:
        """Yields the requests that lack one part."""
        if self.options:
            yield replace(self, options="")
        for index in reversed(range(len(self.pipes))):
            pipes = _splice(self.pipes, index)
            if not self.pipes[index].is_required and _have_their_keys(pipes):
                yield replace(self, pipes=pipes)
        for index in range(len(self.optional)):
            yield replace(self, optional=_splice(self.optional, index))
        for index, condition in enumerate(self.conditions):
            yield replace(self, conditions=_splice(self.conditions, index))
            for operand in condition.operands:
                yield replace(self, conditions=_splice(self.conditions, index, operand))
        for index, pipe in enumerate(self.pipes):
            for text in pipe.simpler_texts:
                yield replace(self, pipes=_splice(self.pipes, index, replace(pipe, text=text, simpler_texts=())))


def _splice(items: tuple[Item, ...], index: int, *replacement: Item) -> tuple[Item, ...]:
    return (*items[:index], *replacement, *items[index + 1 :])


def _have_their_keys(pipes: tuple[Pipe, ...]) -> bool:
    key: Key = SPAN_KEY
    for pipe in pipes:
        if pipe.key_before == key:
            key = pipe.key_after
        elif pipe.needs_key:
            return False
        else:
            key = None
    return True
