"""Keeps generated files up to date."""

import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parent


def write_or_check(generator: str, files: dict[pathlib.Path, str]) -> None:
    """Writes the files. With --check on the command line, fails instead if any of them is out of date."""
    stale = [path for path, text in files.items() if not path.exists() or path.read_text() != text]
    if "--check" not in sys.argv[1:]:
        for path in stale:
            path.parent.mkdir(exist_ok=True)
            path.write_text(files[path])
    elif stale:
        names = ", ".join(str(path.relative_to(ROOT)) for path in stale)
        sys.exit(f"out of date: {names}. Run deploy/{pathlib.Path(generator).resolve().relative_to(ROOT)}")
