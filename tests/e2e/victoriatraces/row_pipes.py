"""Generates the pipes that change each row by itself. They keep the order, and leave the key alone."""

from collections.abc import Callable

from fields import Field, Scope, listed, quote
from filters import maybe_if, simple_condition

FORMAT_OPTIONS = [
    "plain:",
    "plain:",
    "plain:",
    "q:",
    "uc:",
    "lc:",
    "urlencode:",
    "urldecode:",
    "hexencode:",
    "hexdecode:",
    "base64encode:",
]
FORMAT_OPTIONS += ["base64decode:", "hexnumencode:", "hexnumdecode:", "duration:", "duration_seconds:", "time:", "ipv4:"]


def _overwriting(s: Scope) -> str:
    return s.maybe(s.pick(" keep_original_fields", " skip_empty_results"))


def _expression(s: Scope, depth: int) -> str:
    if depth == 0:
        return s.pick(
            str(s.number()), str(s.number()), str(s.preferring("size", "ip", "mixed")), s.pick("2", "0.5", "1KiB", "1ms")
        )
    left, right = _expression(s, depth - 1), _expression(s, s.rng.randrange(depth))
    operation = f"{left} {s.pick('+', '-', '*', '/', '%', 'default')} ({right})"
    # Bit operations are defined for integers that are not negative.
    bits = f"(flags default 0) {s.pick('&', 'or', 'xor')} {s.pick('1', '6', '256')}"
    call = s.pick(f"{s.pick('abs', 'ceil', 'floor', 'round')}({left})", f"{s.pick('min', 'max')}({left}, {right})")
    return s.pick(operation, f"({operation})", f"({bits})", call, f"round({left}, {s.pick('10', '0.5')})", f"-({left})")


def _math(s: Scope) -> str:
    expression = _expression(s, s.rng.randint(1, 2))
    return f"{s.pick('math', 'eval')} {expression} {s.maybe('as ', 0.7)}{s.add()}"


def _inexact_math(s: Scope) -> str:
    number = s.number()
    expression = s.pick(f"ln({number})", f"exp({number} % 7)", f"({number} % 100) ^ 1.5", "floor(rand())", "min(now(), 1)")
    return f"math {expression} as {s.last_result()}"


def _placeholder(s: Scope, field: Field) -> str:
    option = s.rng.choice(FORMAT_OPTIONS)
    return f"<{option if ':' in field.name else option.removeprefix('plain:')}{field.name}>"


def _format(s: Scope) -> str:
    pattern = s.pick(" ", "/", "&lt;").join(_placeholder(s, field) for field in s.some_fields(2))
    condition = maybe_if(s)
    target = s.changeable("note") if s.rng.random() < 0.3 else s.add()
    return f"format{condition} {quote(pattern)} as {target}{_overwriting(s)}"


def _extract(s: Scope) -> str:
    condition, source = maybe_if(s), s.preferring("message", "logfmt", "json")
    pattern = s.pick("user=<{}> ", "ip=<_> took <{}>ms", "text=<{}>", "text=<plain:{}> ", '"user": <{}>,', "<{}> ")
    return f"extract{condition} {quote(pattern.format(s.add(['alice', '15'])))} from {source}{_overwriting(s)}"


def _extract_regexp(s: Scope) -> str:
    condition, source = maybe_if(s), s.preferring("message", "name")
    pattern = s.pick(r"(?P<{}>\d+)", r"user=(?P<{}>\w+)", "^(?P<{}>[A-Z]+)", "(?P<{}>.+) ")
    return f"extract_regexp{condition} {quote(pattern.format(s.add(['alice', '10'])))} from {source}{_overwriting(s)}"


def _unpack(s: Scope, syntax: str, names: list[str], arguments: str) -> str:
    condition, source = maybe_if(s), s.preferring(syntax)
    prefix = s.maybe("u_")
    s.fields += [Field(prefix + name, ("alice", "2", "web-1")) for name in names]
    # Another attribute could unpack to the fields of the key.
    if source.name != f"span_attr:{syntax}":
        prefix = "other_"
    result_prefix = f" result_prefix {prefix}" if prefix else ""
    overwriting = s.maybe(" keep_original_fields") if syntax == "syslog" else _overwriting(s)
    return f"unpack_{syntax}{condition} from {source}{arguments}{result_prefix}{overwriting}"


def _unpack_json(s: Scope) -> str:
    arguments = s.maybe(s.pick(" fields (user, items)", " fields (cart*)")) + s.maybe(" preserve_keys (cart)", 0.2)
    return _unpack(s, "json", ["user", "items", "cart.total"], arguments)


def _replace(s: Scope) -> str:
    condition, field = maybe_if(s), s.changeable("message", "name")
    return f"replace{condition} ({quote(s.word(field)[:2])}, {quote(s.pick('', '**'))}) at {field}{s.maybe(' limit 1')}"


def _replace_regexp(s: Scope) -> str:
    pattern, replacement = s.rng.choice([(r"\d+", "N"), (r"(\w+)=(\w+)", "$2:$1"), ("[aeiou]", ""), ("(?P<c>[A-Z])", "${c}_")])
    arguments = f"({quote(pattern)}, {quote(replacement)})"
    return f"replace_regexp{maybe_if(s)} {arguments} at {s.changeable('message', 'name')}{s.maybe(' limit 2')}"


def _copy(s: Scope) -> str:
    field = s.field()
    copy = s.add(field.values, is_number=field.is_number)
    return f"{s.pick('copy', 'cp')} {field} {s.maybe('as ', 0.7)}{copy}"


def _rename(s: Scope) -> str:
    field = s.changeable()
    return f"{s.pick('rename', 'mv')} {field} as {s.add(field.values, is_number=field.is_number)}"


def _by_prefix(s: Scope) -> str:
    prefixes = ["span_attr:http.", "resource_attr:", "event:", "dropped_", "scope_"]
    free = [prefix for prefix in prefixes if not any(name.startswith(prefix) for name in s.key or ())]
    names = quote(s.rng.choice(free)) + "*"
    target = s.new_name("p") + "_*"
    return s.pick(f"copy {names} as {target}", f"rename {names} as {target}", f"delete {names}")


def projection(s: Scope) -> str:
    """Keeps the key, the latest results and a few other fields."""
    key = [field for field in s.fields if field.name in (s.key or ())]
    latest = [field for field in s.fields[-3:] if field not in s.span_fields]
    s.fields = list(dict.fromkeys([*key, *latest, *s.some_fields()]))
    return f"{s.pick('fields', 'keep')} {listed(s.fields)}"


def _pack_json(s: Scope) -> str:
    return f"pack_json{s.maybe(f' fields ({listed(s.some_fields())})', 0.7)} as {s.last_result('json')}"


def _pack_logfmt(s: Scope) -> str:
    """The order of several packed fields is not defined, nor whether an absent field is packed without a preceding `fields`."""
    if s.rng.random() < 0.5:
        return f"{projection(s)} | pack_logfmt fields ({s.field()}) as {s.add()}"
    fields = s.maybe(f" fields ({listed(s.some_fields())})", 0.7)
    return f"pack_logfmt{fields} as packed | unpack_logfmt from packed result_prefix {s.new_name('p')}_ | delete packed"


def _filter(s: Scope) -> str:
    return f"{s.pick('filter', 'where')} {s.maybe('not ', 0.2)}{simple_condition(s)}"


ROW_PIPES: dict[str, Callable[[Scope], str]] = {
    "coalesce": lambda s: f"coalesce ({listed(s.some_fields())}){s.maybe(' default unknown')} as {s.add()}",
    "collapse_nums": lambda s: f"collapse_nums{maybe_if(s)} at {s.changeable('message', 'syslog')}{s.maybe(' prettify', 0.5)}",
    "copy": _copy,
    "decolorize": lambda s: f"decolorize {s.changeable('message')}",
    "delete": lambda s: f"{s.pick('delete', 'del', 'drop', 'rm')} {s.changeable()}, {s.changeable()}",
    "drop_empty_fields": lambda s: "drop_empty_fields",
    "extract": _extract,
    "extract_regexp": _extract_regexp,
    "fields": lambda s: projection(s) + s.maybe(', "span_attr:peer."*'),
    "fields by prefix": _by_prefix,
    "filter": _filter,
    "format": _format,
    "hash": lambda s: f"hash({s.field()}) as {s.add()}",
    "inexact math": _inexact_math,
    "json_array_concat": lambda s: f"json_array_concat {quote(s.pick(',', ' - '))} from {s.preferring('tags')} as {s.add()}",
    "json_array_len": lambda s: f"json_array_len({s.preferring('tags')}) as {s.add(is_number=True)}",
    "len": lambda s: f"len({s.field()}) as {s.add(is_number=True)}",
    "math": _math,
    "pack_json": _pack_json,
    "pack_logfmt": _pack_logfmt,
    "rename": _rename,
    "replace": _replace,
    "replace_regexp": _replace_regexp,
    "sample": lambda s: "sample 1",
    "split": lambda s: f"split {quote(s.pick(',', ' ', ''))} from {s.preferring('message', 'name')} as {s.add()}",
    "time_add": lambda s: f"time_add {s.pick('1h', '-90m', '1w')}{s.maybe(' at ' + str(s.changeable('due')), 0.5)}",
    "unpack_json": _unpack_json,
    "unpack_logfmt": lambda s: _unpack(s, "logfmt", ["user", "items", "text"], s.maybe(" fields (user, text)")),
    "unpack_syslog": lambda s: _unpack(s, "syslog", ["hostname", "severity", "message"], s.maybe(" offset 2h")),
    "unpack_words": lambda s: f"unpack_words from {s.preferring('message')} as {s.add()}{s.maybe(' drop_duplicates')}",
}
