"""Waits for background work."""

import time
from collections.abc import Callable
from typing import TypeVar

import httpx

# Generous, because several runs share a loaded machine.
TIMEOUT_SECONDS = 180
POLL_SECONDS = 0.25

Result = TypeVar("Result")


def eventually(attempt: Callable[[], Result]) -> Result:
    """Repeats `attempt` until its assertions hold and its requests succeed. After the timeout, it raises the last failure."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            return attempt()
        except (AssertionError, httpx.HTTPStatusError):
            if time.monotonic() > deadline:
                raise
        time.sleep(POLL_SECONDS)
