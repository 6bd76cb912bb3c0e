#!/usr/bin/env bash
# earlier-programs.sh COMMIT: builds the programs of an earlier commit of this repository, once, and prints the folder that they are in.
# Tests run them beside today's programs. What today's build has compiled of other crates is used again, which leaves a minute
# or two.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cache=${VT_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/vt}

die() { printf 'earlier-programs.sh: %s\n' "$*" >&2; exit 1; }

[ $# = 1 ] || die 'name a commit'
commit=$(git -C "$root" rev-parse --verify --quiet "$1^{commit}") ||
  die "commit $1 is not in this clone; a shallow one gets it by: git fetch --unshallow"
programs=$cache/releases/$commit
if [ ! -d "$programs" ]; then
  mkdir -p "$cache/releases"
  exec 9>"$cache/releases/lock"
  flock 9
fi
if [ ! -d "$programs" ]; then
  today=${CARGO_TARGET_DIR:-$cache/target}
  mkdir -p "$today"
  scratch=$(mktemp -d "$today/earlier.XXXXXX")
  trap 'rm -rf "$scratch"' EXIT
  mkdir -p "$scratch/source" "$scratch/programs" "$scratch/target/debug"
  git -C "$root" archive "$commit" | tar -x -C "$scratch/source"
  # Of today's build, the other crates: this repository's own have the same names in each commit, and would be taken for built.
  (
    cd "$scratch/target/debug"
    cp -a "$today/debug/build" "$today/debug/.fingerprint" .
    cp -al "$today/debug/deps" .
    for crate in "$root"/*/Cargo.toml; do
      crate=$(basename "$(dirname "$crate")")
      rm -rf build/"$crate"-* .fingerprint/"$crate"-* deps/{,lib}"$crate"-*
    done
  ) || printf 'earlier-programs.sh: nothing is built yet that can be used again; this takes long\n' >&2
  cd "$scratch/source"
  names=(vtsingle vtstorage vtinsert vtselect)
  # With the features that the whole workspace gives to other crates, as in today's build.
  CARGO_TARGET_DIR=$scratch/target CARGO_INCREMENTAL=0 "$root/scripts/with-env.sh" \
    nice cargo build --quiet --locked --workspace "${names[@]/#/--bin=}" >&2 ||
    die "the programs of $1 cannot be built"
  for name in "${names[@]}"; do
    strip -o "$scratch/programs/$name" "$scratch/target/debug/$name"
  done
  mv "$scratch/programs" "$programs"
fi
printf '%s\n' "$programs"
