"""The variables that select what is compared: see docs/internals/conformance.md."""

import os

SEED = int(os.environ.get("VICTORIATRACES_SEED", "1"))
QUERY_COUNT = int(os.environ.get("VICTORIATRACES_QUERIES", "2000"))
_ONLY_QUERY = os.environ.get("VICTORIATRACES_QUERY")
QUERY_NUMBERS = [int(_ONLY_QUERY)] if _ONLY_QUERY else list(range(QUERY_COUNT))
