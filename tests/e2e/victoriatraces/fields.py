"""The fields that a query can name at one point of its pipeline, with values that occur in them."""

import json
import random
import re
from collections.abc import Sequence
from dataclasses import dataclass

from request import SPAN_KEY, Key

# Their sums are exact in a float, in any order.
NUMBER_FIELDS = {
    *("duration", "kind", "status_code", "flags", "dropped_attributes_count", "dropped_events_count", "dropped_links_count"),
    *(
        "resource_attr:process.pid",
        "span_attr:http.status_code",
        "span_attr:rows",
        "span_attr:load",
        "event:event_attr:attempt:0",
    ),
}
# Dashboards and rules mostly use these, so they are chosen more often.
COMMON_FIELDS = {"name", "kind", "status_code", "duration", "resource_attr:service.name", "span_attr:http.status_code"}


def quote(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


@dataclass(frozen=True)
class Field:
    name: str
    values: tuple[str, ...]
    is_number: bool = False

    def __str__(self) -> str:
        return self.name if re.fullmatch(r"\w+", self.name) else quote(self.name)


def span_fields(rows: Sequence[dict[str, str]]) -> list[Field]:
    names = sorted({name for row in rows for name in row} - {"_stream_id", "_msg"})
    fields = [Field(name, tuple(sorted(row[name] for row in rows if name in row)), name in NUMBER_FIELDS) for name in names]
    return [*fields, Field("span_attr:absent", ("none",))]


class Scope:
    """The state of the generation of one query."""

    def __init__(self, rng: random.Random, fields: Sequence[Field]) -> None:
        self.rng = rng
        self.span_fields = fields
        self.fields = list(fields)
        self.key: Key = SPAN_KEY
        # No pipe may follow, because it could expose an undefined order or the last digit of a float.
        self.is_closed = False
        self._result_count = 0

    def subquery(self) -> "Scope":
        return Scope(self.rng, self.span_fields)

    def pick(self, *texts: str) -> str:
        return self.rng.choice(texts)

    def maybe(self, text: str, probability: float = 0.3) -> str:
        return text if self.rng.random() < probability else ""

    def field(self) -> Field:
        return self._choose(self.fields)

    def some_fields(self, most: int = 3) -> list[Field]:
        return list(dict.fromkeys(self.field() for _ in range(self.rng.randint(1, most))))

    def number(self) -> Field:
        return self._choose([field for field in self.fields if field.is_number] or [Field("absent", ("0",), True)])

    def preferring(self, *names: str) -> Field:
        """Mostly returns one of the attributes that suit a filter or pipe."""
        suitable = [field for field in self.fields if field.name.removeprefix("span_attr:") in names]
        return self.rng.choice(suitable) if suitable and self.rng.random() < 0.85 else self.field()

    def changeable(self, *names: str) -> Field:
        """Returns a field outside the key, which from now on may hold any text."""
        field = self.preferring(*names)
        if field.name in (self.key or ()):
            return Field("absent", ("none",))
        self.fields[self.fields.index(field)] = Field(field.name, field.values)
        return field

    def value(self, field: Field) -> str:
        return self.rng.choice(field.values)

    def word(self, field: Field) -> str:
        return self.rng.choice(re.findall(r"\w+", self.value(field)) or ["none"])

    def new_name(self, prefix: str = "r") -> str:
        self._result_count += 1
        return f"{prefix}{self._result_count}"

    def add(self, values: Sequence[str] = ("1", "2", "5"), *, is_number: bool = False) -> Field:
        field = Field(self.new_name(), tuple(values), is_number)
        self.fields.append(field)
        return field

    def last_result(self, prefix: str = "r") -> str:
        """Names a result that no further pipe reads. `answers.py` explains the prefixes `json` and `unordered`."""
        self.is_closed = True
        return self.new_name(prefix)

    def replace_rows(self, fields: Sequence[Field], key: Key) -> None:
        self.fields = list(fields)
        self.key = key

    def _choose(self, fields: Sequence[Field]) -> Field:
        weights = [8 if re.fullmatch(r"r\d+", field.name) else 4 if field.name in COMMON_FIELDS else 1 for field in fields]
        return self.rng.choices(fields, weights)[0]


def listed(items: Sequence[object]) -> str:
    return ", ".join(map(str, items))
