"""Generates pipelines, and the pipes that combine or reorder rows. A pipe that cuts rows off first gives them a total order."""

from collections.abc import Callable

from aggregations import stats
from fields import Field, Scope, listed, quote
from filters import maybe_if, simple_condition
from request import SPAN_KEY, Order, Pipe
from row_pipes import ROW_PIPES, projection

COUNT = Field("hits", ("1", "2", "5"), True)


def _sort_fields(s: Scope) -> str:
    leading = [s.field().name for _ in range(s.rng.randint(0 if s.key else 1, 2))]
    names = dict.fromkeys([*leading, *(s.key or ())])
    return listed([f"{Field(name, ())}{s.maybe(' desc')}" for name in names])


def _sort(s: Scope) -> str:
    sort = f"{s.pick('sort', 'sort', 'order')} {s.maybe('by ', 0.8)}({_sort_fields(s)}){s.maybe(' desc')}"
    count = s.rng.randint(1, 20)
    cut = s.pick("", f" limit {count}", f" offset 2 limit {count}", " offset 3")
    cutting_pipes = s.pick("", "", f" | limit {count}", " | head", f" | {s.pick('offset', 'skip')} 2 | limit {count}")
    return sort + cut + _maybe_rank(s) + cutting_pipes


def _maybe_rank(s: Scope) -> str:
    return f" rank as {s.add(is_number=True)}" if s.rng.random() < 0.2 else ""


def _first_or_last(s: Scope) -> str:
    return f"{s.pick('first', 'last')} {s.rng.randint(1, 9)} by ({_sort_fields(s)}){_maybe_rank(s)}"


def _partitioned(s: Scope) -> str:
    order, partition = f"by ({_sort_fields(s)})", f"partition by ({s.field()})"
    return s.pick(f"sort {order} {partition} limit 2", f"first 2 {order} {partition}", f"last 1 {order} {partition}")


def _window(s: Scope) -> str:
    """These functions follow `_time`, in VictoriaTraces only if a later pipe reads it."""
    field, number = s.field(), s.number()
    calls = ["count()", f"count({field})", f"sum({number})", f"min({number})", f"max({number})"]
    calls += [f"{end}({field}){s.maybe(' offset 1')}" for end in ("first", "last")]
    by = s.maybe(f" by ({s.field()})", 0.5)
    results = listed([f"{call} as {s.add()}" for call in s.rng.sample(calls, 2)])
    return f"{s.pick('running_stats', 'total_stats')}{by} {results} | sort by (_time)"


def _uniq(s: Scope) -> str:
    fields = s.some_fields(2)
    text_filter = s.maybe(f" filter {quote(s.word(fields[0])[:2])}") if len(fields) == 1 else ""
    hits = s.maybe(" with hits", 0.5)
    s.replace_rows([*fields, COUNT] if hits else fields, tuple(field.name for field in fields))
    return f"uniq {s.maybe('by ', 0.8)}({listed(fields)}){text_filter}{hits}{s.maybe(' limit 1000')}"


def _top(s: Scope) -> str:
    """Groups with the same count are in no defined order, so only the counts of a shorter list are compared."""
    fields = s.some_fields(2)
    s.replace_rows(fields, tuple(field.name for field in fields))
    hits = s.add(is_number=True)
    arguments = f"{s.maybe('by ', 0.8)}({listed(fields)}) hits as {hits}"
    if s.rng.random() < 0.5:
        return f"top 10000 {arguments}"
    s.replace_rows([hits], None)
    return f"top {s.pick('', '1 ', '3 ')}{arguments}{_maybe_rank(s)} | fields {listed(s.fields)}"


def _field_values(s: Scope) -> str:
    field = s.field()
    s.replace_rows([field, COUNT], (field.name,))
    return f"field_values {field}{s.maybe(' filter ' + quote(s.word(field)[:2]))}{s.maybe(' limit 1000')}"


def _join(s: Scope) -> str:
    field = s.preferring("name", "kind", "trace_id", "status_code")
    condition = simple_condition(s.subquery())
    result = s.add(is_number=True)
    query = f"({condition} | stats by ({field}) count() {result})"
    rows = f"rows({{{quote(field.name)}:{quote(s.value(field))}, {quote(result.name)}:{quote('7')}}})"
    return f"join by ({field}) {s.pick(query, query, rows)}{s.maybe(' inner')}{s.maybe(' prefix joined_', 0.2)}"


def _union(s: Scope) -> str:
    s.key = None
    subquery = s.subquery()
    query = f"({simple_condition(subquery)} | {projection(subquery)})"
    return "union " + s.pick(query, query, 'rows({name="added", kind="2"})')


def _unroll(s: Scope) -> str:
    s.key = None
    return f"unroll{maybe_if(s)} {s.maybe('by ')}({s.changeable('tags')})"


def _generate_sequence(s: Scope) -> str:
    s.replace_rows([Field("_msg", ("1", "3"), True)], ("_msg",))
    return f"generate_sequence {s.rng.randint(1, 12)}"


def _set_stream_fields(s: Scope) -> str:
    if "_stream" in (s.key or ()):
        s.key = None
    return f"set_stream_fields{maybe_if(s)} {listed(s.some_fields(2))}"


def _count_of_arbitrary_rows(s: Scope) -> str:
    """These pipes may return any rows, but their number is defined."""
    text = s.pick(
        f"limit {s.rng.randint(1, 300)}", "offset 5", f"uniq by ({s.field()}) limit 2", f"field_values {s.field()} limit 2"
    )
    s.replace_rows([], ())
    return f"{text} | count() {s.add(is_number=True)}"


def _facets(s: Scope) -> str:
    fields = projection(s)
    limits = s.maybe(" max_values_per_field 5") + s.maybe(" max_value_len 12") + s.maybe(" keep_const_fields")
    s.replace_rows([Field("field_name", ("name", "kind")), COUNT], None)
    # Values with the same count are in no defined order.
    return f"{fields} | " + s.pick(f"facets 1000{limits}", f"facets 2{limits} | delete field_value")


def _field_names(s: Scope) -> str:
    """VictoriaTraces counts whole blocks, which is exact only for a field that every span has."""
    s.replace_rows([Field("name", ("duration",)), COUNT], None)
    return s.pick("field_names filter duration", "field_names | filter name:in(span_id, trace_id, status_code)")


def _storage_statistics(s: Scope) -> str:
    s.replace_rows([], ())
    return f"{s.pick('block_stats', 'blocks_count', 'query_stats')} | limit 1 | count() {s.add(is_number=True)}"


def _stream_context(s: Scope) -> str:
    s.key = None
    lines = s.pick("before 1", "after 2", "before 2 after 1")
    return f"stream_context {lines}{s.maybe(' time_window 3h')} | filter span_id:*"


Forms = dict[str, tuple[Callable[[Scope], str], Order]]
ANYWHERE: Forms = {
    "uniq": (_uniq, Order.LOSES),
    "top": (_top, Order.LOSES),
    "field_values": (_field_values, Order.LOSES),
    "join": (_join, Order.LOSES),
    "union": (_union, Order.LOSES),
    "unroll": (_unroll, Order.LOSES),
    "generate_sequence": (_generate_sequence, Order.LOSES),
    "set_stream_fields": (_set_stream_fields, Order.KEEPS),
    "limit": (_count_of_arbitrary_rows, Order.LOSES),
    "facets": (_facets, Order.LOSES),
}
WITH_KEY: Forms = {
    "sort": (_sort, Order.DEFINES),
    "first": (_first_or_last, Order.DEFINES),
    "partition": (_partitioned, Order.LOSES),
}
WITH_SPAN_KEY: Forms = {"running_stats": (_window, Order.DEFINES)}
AT_START: Forms = {
    "field_names": (_field_names, Order.LOSES),
    "storage statistics": (_storage_statistics, Order.LOSES),
    "stream_context": (_stream_context, Order.LOSES),
}


def row_pipe(s: Scope, form: str | None = None) -> Pipe:
    form = form or s.rng.choice([*ROW_PIPES, "math", "filter", "format"])
    return Pipe(form, ROW_PIPES[form](s), s.key, s.key, Order.KEEPS)


def combining_pipe(s: Scope, forms: Forms, *, needs_key: bool = False) -> Pipe:
    form = s.rng.choice(list(forms))
    generate, order = forms[form]
    key_before = s.key
    text = generate(s)
    return Pipe(form, text, key_before, s.key, order, needs_key)


def _any_pipe(s: Scope, *, is_first: bool) -> Pipe:
    draw = s.rng.random()
    if draw < 0.22:
        return stats(s)
    if draw < 0.4:
        return combining_pipe(s, ANYWHERE)
    if draw < 0.54 and s.key is not None:
        return combining_pipe(s, WITH_KEY, needs_key=True)
    if 0.54 <= draw < 0.58 and s.key == SPAN_KEY:
        return combining_pipe(s, WITH_SPAN_KEY, needs_key=True)
    if 0.58 <= draw < 0.63 and is_first:
        return combining_pipe(s, AT_START)
    return row_pipe(s)


def pipeline(s: Scope) -> list[Pipe]:
    pipes: list[Pipe] = []
    for _ in range(s.rng.choice([0, 1, 1, 2, 2, 3, 4])):
        if not s.is_closed:
            pipes.append(_any_pipe(s, is_first=not pipes))
    # A final `fields` lets the servers skip columns, which is another path through their code.
    if not s.is_closed and s.rng.random() < 0.6:
        pipes.append(row_pipe(s, "fields"))
    return pipes
