"""Generates the pipe `stats` with every function, in forms whose results do not depend on the order of rows."""

from collections.abc import Callable, Sequence

from fields import Field, Scope, listed
from filters import maybe_if, simple_condition
from request import SPAN_KEY, Order, Pipe

TIME_BUCKETS = ["10m", "1h", "90s", "1d", "minute", "hour", "day", "week", "month", "year", "1h offset 30m", "1d offset -1h"]


def _numbers(s: Scope) -> str:
    return s.pick(str(s.number()), str(s.number()), f"{s.number()}, {s.number()}", s.pick('"span_attr:ro"*', "dropped_*"))


def _any_fields(s: Scope) -> str:
    return s.pick(str(s.field()), listed(s.some_fields()), '"span_attr:http."*')


# Their results are integers, or sums that are exact in any order.
EXACT_FUNCTIONS: dict[str, Callable[[Scope], str]] = {
    "count": lambda s: f"count({s.pick('', '', '*', _any_fields(s))})",
    "count_empty": lambda s: f"count_empty({listed(s.some_fields())})",
    "count_uniq": lambda s: f"count_uniq({listed(s.some_fields(2))}){s.maybe(' limit 1000')}",
    "count_uniq_hash": lambda s: f"count_uniq_hash({listed(s.some_fields(2))})",
    "sum_len": lambda s: f"sum_len({_any_fields(s)})",
    "sum": lambda s: f"sum({_numbers(s)})",
}
# Further pipes can read their results, but not add them up.
REPEATABLE_FUNCTIONS: dict[str, Callable[[Scope], str]] = {
    "avg": lambda s: f"avg({_numbers(s)})",
    "min": lambda s: f"min({s.number()})",
    "max": lambda s: f"max({s.number()})",
    "text min": lambda s: f"min({s.field()})",
    "text max": lambda s: f"max({s.field()})",
    "median": lambda s: f"median({s.number()})",
    "quantile": lambda s: f"quantile({s.pick('0', '0.25', '0.9', '0.99', '1')}, {s.number()})",
    "histogram": lambda s: f"histogram({s.number()})",
    "uniq_values": lambda s: f"uniq_values({s.field()}){s.maybe(' limit 1000')}",
    "rate": lambda s: "rate()",
    "rate_sum": lambda s: f"rate_sum({s.number()})",
}
FORMS_WITH_KEY = ["row_min", "row_max", "field_min", "field_max", "sorted json_values"]
FORMS = [*EXACT_FUNCTIONS, *REPEATABLE_FUNCTIONS, "count", "switch", "stddev", "values", "json_values", "any", "row_any"]
# A series has no value for their results.
TEXT_FORMS = {
    "text min",
    "text max",
    "uniq_values",
    "values",
    "json_values",
    "sorted json_values",
    "any",
    "field_min",
    "field_max",
}


def _function(s: Scope, form: str, constants: Sequence[Field], results: list[Field]) -> str:
    """`constants` have one value per group. Appends to `results` those that further pipes may read."""

    def result(*, is_number: bool = False) -> Field:
        results.append(Field(s.new_name(), ("1", "2", "5", "20"), is_number))
        return results[-1]

    constant = s.rng.choice(constants) if constants else "absent"
    [key] = SPAN_KEY
    match form:
        case "switch":
            cases = [f"{s.pick('case', 'if')} ({simple_condition(s)}) as {result(is_number=True)}" for _ in range(2)]
            return f"count() switch({listed(cases)}, default as {result(is_number=True)})"
        case "stddev":
            return f"stddev({s.number()}) {s.last_result()}"
        case "values":
            return f"values({s.field()}) {s.last_result('unordered')}"
        case "json_values":
            return f"json_values({listed(s.some_fields())}) {s.last_result('unordered')}"
        case "sorted json_values":
            return f"json_values({s.field()}) sort by ({key}{s.maybe(' desc')}){s.maybe(' limit 3')} {s.last_result('json')}"
        case "any":
            return f"any({constant}) {result()}"
        case "row_any":
            return f"row_any({constant}) {s.last_result('json')}"
        case "row_min" | "row_max":
            return f"{form}({key}{s.maybe(', ' + listed(s.some_fields()), 0.85)}) {s.last_result('json')}"
        case "field_min" | "field_max":
            return f"{form}({key}, {s.field()}) {result()}"
        case _:
            call = (EXACT_FUNCTIONS | REPEATABLE_FUNCTIONS)[form](s) + maybe_if(s)
            # Without a name, the text of the call names the result.
            return call if s.rng.random() < 0.08 else f"{call} {s.maybe('as ')}{result(is_number=form in EXACT_FUNCTIONS)}"


def _bucket(s: Scope, field: Field) -> str:
    if field.name == "_time":
        return ":" + s.rng.choice(TIME_BUCKETS)
    if field.name == "span_attr:ip":
        return s.maybe(s.pick(":/24", ":/8"), 0.7)
    if field.name == "duration":
        return s.pick(":10ms", ":1s", ":1KB")
    return s.maybe(s.pick(":2", ":100", ":0.5", ":10 offset 3")) if field.is_number else ""


def stats(s: Scope, *, by_time: bool = True, for_series: bool = False) -> Pipe:
    groups = [s.preferring("_time", "ip") if s.rng.random() < 0.2 else s.field() for _ in range(s.rng.choice([0, 1, 1, 1, 2]))]
    buckets = {field: _bucket(s, field) for field in groups if by_time or field.name != "_time"}
    constants = [field for field, bucket in buckets.items() if not bucket]
    # The functions that choose a row by one field need a field without ties.
    possible_forms = FORMS + (FORMS_WITH_KEY if s.key == SPAN_KEY else [])
    forms = s.rng.sample([form for form in possible_forms if not (for_series and form in TEXT_FORMS)], s.rng.randint(1, 3))
    results: list[Field] = []
    calls = [_function(s, form, constants, results) for form in forms]
    by = f"{s.maybe('by ', 0.8)}({listed([f'{field}{bucket}' for field, bucket in buckets.items()])}) " if buckets else ""
    keyword = "stats " if by else s.maybe("stats ", 0.7)
    key_before = s.key
    s.replace_rows([*buckets, *results] or [Field("absent", ("none",))], tuple(field.name for field in buckets))
    simpler_texts = tuple(f"stats {by}{call}" for call in dict.fromkeys(["count() r0", *calls]))
    needs_key = any(form in FORMS_WITH_KEY for form in forms)
    return Pipe("stats", keyword + by + listed(calls), key_before, s.key, Order.LOSES, needs_key, simpler_texts)
