"""Reproducible archives, which do not depend on the machine, the user or the clock."""

import gzip
import io
import pathlib
import tarfile
from dataclasses import dataclass


@dataclass(frozen=True)
class Entry:
    """A file, a symbolic link, a hard link to another entry or, with none of these, a directory."""

    content: bytes | None = None
    link: str | None = None
    hard_link: str | None = None
    mode: int = 0o644
    owner: int = 0


DIRECTORY = Entry(mode=0o755)


@dataclass(frozen=True)
class Packer:
    # Modification time of all files, in seconds since 1970.
    time: int
    # Compression level, from 1 to 9.
    level: int

    def tar(self, entries: dict[str, Entry], *, with_parents: bool = True) -> bytes:
        """The keys of `entries` are relative paths."""
        parents = {str(parent) for path in entries for parent in pathlib.PurePosixPath(path).parents[:-1]}
        everything = (dict.fromkeys(parents, DIRECTORY) if with_parents else {}) | entries
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive:
            # A hard link must follow its target.
            for path, entry in sorted(everything.items(), key=lambda item: (item[1].hard_link is not None, item[0])):
                header = tarfile.TarInfo(path)
                header.mtime, header.mode, header.uid, header.gid = self.time, entry.mode, entry.owner, entry.owner
                if entry.content is not None:
                    header.size = len(entry.content)
                elif entry.link is not None:
                    header.type, header.linkname, header.mode = tarfile.SYMTYPE, entry.link, 0o777
                elif entry.hard_link is not None:
                    header.type, header.linkname = tarfile.LNKTYPE, entry.hard_link
                else:
                    header.type = tarfile.DIRTYPE
                archive.addfile(header, io.BytesIO(entry.content or b""))
        return packed.getvalue()

    def gzip(self, content: bytes) -> bytes:
        return gzip.compress(content, self.level, mtime=0)
