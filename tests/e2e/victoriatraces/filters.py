"""Generates every form of filter, mostly with values that occur."""

import re
from collections.abc import Callable

from fields import Field, Scope, listed, quote
from request import Condition
from spans import END, NAMES, START, rfc3339

PATTERNS = [
    "user=<W> ip=<IP4>",
    "took <N>ms",
    "<DATETIME>",
    "job <UUID>",
    "<TIME>",
    "<DATE>",
    "order <N>, retry <N>",
    "<N>",
    "<W>",
]
IPV6_RANGES = [["2001:db8::/112"], ["2001:db8::1"], ["2001:db8::2", "ffff::"]]
DAYS = ["Sun", "Mon", "Tuesday", "Wed", "Thu", "Friday", "Sat"]


def _brackets(s: Scope, low: object, high: object) -> str:
    return f"{s.pick('[', '(')}{low}, {high}{s.pick(']', ')')}"


def _values(s: Scope, field: Field) -> str:
    return listed([quote(s.value(field)) for _ in range(s.rng.randint(1, 3))])


def _words(s: Scope, field: Field) -> str:
    return listed([quote(word) for word in re.findall(r"\w+", s.value(field))[: s.rng.randint(1, 3)] or ["none"]])


def _regex(s: Scope, field: Field) -> str:
    word, other = s.word(field), s.word(field)
    return quote(
        s.pick(word, f"{word}|{other}", f"^{word[:2]}", f"{word[-2:]}$", f"(?i){word.upper()}", r"\d{3}", ".+", ".*", "^$")
    )


# What follows `field:`, for any field.
TEXT_FILTERS: dict[str, Callable[[Scope, Field], str]] = {
    "word": lambda s, f: quote(s.word(f)),
    "phrase": lambda s, f: quote(" ".join(s.value(f).split(" ")[:2])),
    "prefix": lambda s, f: quote(s.word(f)[:3]) + "*",
    "substring": lambda s, f: f"*{quote(s.word(f)[1:4] or 'a')}*",
    "empty": lambda s, f: s.pick('""', '=""'),
    "any value": lambda s, f: "*",
    "no-op": lambda s, f: s.pick("in(*)", "contains_any(*)", "contains_all(*)"),
    "exact": lambda s, f: s.pick("={}", "={}", "!={}", "exact({})").format(quote(s.value(f))),
    "exact prefix": lambda s, f: f"={quote(s.value(f)[:3])}*",
    "in": lambda s, f: f"in({_values(s, f)}{s.maybe(', ' + quote(''))})",
    "contains_all": lambda s, f: f"contains_all({_words(s, f)})",
    "contains_any": lambda s, f: f"contains_any({_words(s, f)})",
    "i": lambda s, f: f"i({quote(s.word(f).upper())}{s.maybe('*')})",
    "equals_common_case": lambda s, f: f"equals_common_case({quote(s.value(f)[:12].capitalize())})",
    "contains_common_case": lambda s, f: f"contains_common_case({quote(s.word(f).capitalize())})",
    "seq": lambda s, f: f"seq({_words(s, f)})",
    "regex": lambda s, f: s.pick("~{}", "~{}", "!~{}", "re({})").format(_regex(s, f)),
    "text comparison": lambda s, f: s.pick("<", "<=", ">", ">=") + quote(s.value(f)),
    "string_range": lambda s, f: f"string_range({listed([quote(v) for v in sorted([s.value(f), s.value(f) + 'z'])])})",
    "len_range": lambda s, f: f"len_range({s.rng.randint(0, len(s.value(f)))}, {s.pick('3', '16', '1KB', 'inf')})",
    "alternatives": lambda s, f: f"(={quote(s.value(f))} or {s.maybe('not ')}{quote(s.word(f))})",
}


def _untyped(s: Scope, field: Field) -> Field:
    """Replaces `_time` and `_stream`, which have their own filters."""
    return s.number() if field.name in ("_time", "_stream") else field


def _text(s: Scope, form: str) -> str:
    field = _untyped(s, s.field())
    return f"{field}:{TEXT_FILTERS[form](s, field)}"


def _field_comparison(s: Scope) -> str:
    other = s.rng.choice([s.number(), _untyped(s, s.field())])
    return f"{s.number()}:{s.pick('eq', 'le', 'lt')}_field({other})"


def _several_fields(s: Scope) -> str:
    if s.rng.random() < 0.3:
        # These words are in none of the fields that only VictoriaTraces searches, such as `_time`.
        names, field = "*", Field("*", ("POST", "KeyError", "retry", "staging", "card declined"))
    else:
        field = _untyped(s, s.preferring("message", "http.method", "event:event_name:0", "event:event_attr:exception.type:0"))
        prefix = field.name[: s.rng.randint(4, max(4, len(field.name)))]
        names = s.pick(quote(prefix) + "*", quote(prefix + "*"))
    return f"{names}:{TEXT_FILTERS[s.pick('word', 'prefix', 'exact', 'in', 'i', 'seq', 'contains_any')](s, field)}"


def _comparison(s: Scope) -> str:
    field = s.number()
    return f"{field}:{s.pick('<', '<=', '>', '>=', '=')}{s.value(field)}"


def _units(s: Scope) -> str:
    bound = s.pick("5ms", "1.5s", "20µs", "1KiB", "10K", "1_000", "1h", "0x10", "1e3", "-2.5")
    return f"{s.preferring('duration', 'size', 'rows', 'mixed')}:{s.pick('<', '>=')}{bound}"


def _range(s: Scope) -> str:
    field = s.number()
    low, high = sorted([s.value(field), s.value(field)], key=float)
    return f"{field}:range{_brackets(s, s.pick(low, low, '-inf'), s.pick(high, high, 'Inf'))}"


def _time(s: Scope) -> str:
    low, high = (rfc3339(second) for second in sorted(s.rng.sample(range(START, END, 60), 2)))
    period = low[: s.rng.choice([4, 7, 10, 13, 16])] + s.pick("Z", "Z", "")
    forms = [s.pick("1h", "2h30m", "1d", ">1h", "<=3h"), period, s.pick("<", "<=", ">", ">=") + low, _brackets(s, low, high)]
    forms.append(_brackets(s, low.replace("Z", "+01:00"), s.pick(high[:16] + "Z", str(END - 1800), "now")))
    return "_time:" + s.pick(s.rng.choice(forms) + s.maybe(" offset 30m"), s.rng.choice(forms), "offset 1h")


def _day_range(s: Scope) -> str:
    bounds = _brackets(s, *sorted(s.rng.sample(["00:00", "00:30", "01:30", "22:30", "23:00", "23:59"], 2)))
    return f"_time:day_range{bounds}{s.maybe(' offset ' + s.pick('2h', '-1h', '0h'))}"


def _week_range(s: Scope) -> str:
    bounds = _brackets(s, *sorted(s.rng.sample(DAYS, 2), key=DAYS.index))
    return f"_time:week_range{bounds}{s.maybe(' offset ' + s.pick('1h', '-1h'))}"


def stream_filter(s: Scope) -> str:
    name = quote(s.rng.choice(NAMES))
    service = s.pick('"resource_attr:service.name"', "resource_attr:service.name")
    by_name = s.pick(f"name={name}", f"name!={name}", 'name=~"GET.*"', 'name!~"GET"', f'name in ({name}, "publish")')
    by_service = service + s.pick('="shop"', '=~"pay.+|shop"', ' not_in ("shop")', '!=""')
    return s.maybe("_stream:") + "{" + s.pick(by_name, by_service, f"{by_name},{by_service}", f"{by_name} or {by_service}") + "}"


def _subquery(s: Scope) -> str:
    field = _untyped(s, s.preferring("trace_id", "name", "http.method", "kind"))
    options = s.maybe("options(ignore_global_time_filter=true) ", 0.15)
    query = f"{options}{simple_condition(s.subquery())} | {s.pick('fields {}', 'keep {}', 'uniq by ({})').format(field)}"
    return f"{field}:{s.pick('in', 'in', 'contains_any', 'contains_all')}({query})"


OTHER_FILTERS: dict[str, Callable[[Scope], str]] = {
    "several fields": _several_fields,
    "comparison": _comparison,
    "units": _units,
    "range": _range,
    "pattern_match": lambda s: (
        f"{s.preferring('message')}:pattern_match{s.pick('', '_full', '_prefix', '_suffix')}({quote(s.rng.choice(PATTERNS))})"
    ),
    "json_array_contains_any": lambda s: (
        f"{s.preferring('tags')}:json_array_contains_any({s.pick('prod, dev', '2', 'true, eu')})"
    ),
    "ipv4_range": lambda s: f"{s.preferring('ip')}:ipv4_range({s.pick(quote('10.1.0.0/16'), '10.0.0.0, 127.0.0.1', '10.1.2.3')})",
    "ipv6_range": lambda s: f"{s.preferring('ip6')}:ipv6_range({listed([quote(a) for a in s.rng.choice(IPV6_RANGES)])})",
    "field comparison": _field_comparison,
}

# These only make sense on stored spans.
SPAN_FILTERS: dict[str, Callable[[Scope], str]] = {
    "_time": _time,
    "day_range": _day_range,
    "week_range": _week_range,
    "stream": stream_filter,
    "subquery": _subquery,
    "_stream_id": lambda s: f"_stream_id:in({stream_filter(s)} | fields _stream_id)",
}
RARE_FILTERS: dict[str, Callable[[Scope], str]] = {
    "no field": lambda s: s.pick("timeout", "err*", '"two words"', '_msg:="-"'),
    # Other encodings depend on which spans share a block.
    "value_type": lambda s: s.pick("name:value_type(const)", "span_id:value_type(uint64)"),
}


def simple_condition(s: Scope) -> Condition:
    if s.rng.random() < 0.6:
        form = s.rng.choice(list(TEXT_FILTERS))
        return Condition(form, _text(s, form))
    form = s.rng.choice([*OTHER_FILTERS, "comparison", "comparison"])
    return Condition(form, OTHER_FILTERS[form](s))


def condition(s: Scope, depth: int = 2) -> Condition:
    """Returns a condition for the start of a query."""
    draw = s.rng.random()
    if depth and draw < 0.3:
        template = s.pick("({} or {})", "({} OR {})", "({} AND {})", "({} or {} {})", "not ({})", "-({})", "!({})")
        return Condition("logical", template, tuple(condition(s, depth - 1) for _ in range(template.count("{}"))))
    if draw > 0.75:
        forms = RARE_FILTERS if draw > 0.99 else SPAN_FILTERS
        form = s.rng.choice(list(forms))
        return Condition(form, forms[form](s))
    return simple_condition(s)


def maybe_if(s: Scope) -> str:
    return s.maybe(f" if ({simple_condition(s)})", 0.2)
