#!/usr/bin/env bash
# build-old-binaries.sh COMMIT: builds and caches the binaries of an earlier commit, and prints their directory. Compatibility tests run them
# next to the current ones. Dependencies are reused from the current build, so this takes a few minutes.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cache=${VT_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/vt}

die() { printf 'build-old-binaries.sh: %s\n' "$*" >&2; exit 1; }

[ $# = 1 ] || die 'usage: build-old-binaries.sh COMMIT'
commit=$(git -C "$root" rev-parse --verify --quiet "$1^{commit}") ||
  die "commit $1 is not in this clone. If the clone is shallow, run: git fetch --unshallow"
binaries=$cache/releases/$commit
# vtctl is moved into the cache last, so an entry that has it is complete.
if [ ! -x "$binaries/vtctl" ]; then
  mkdir -p "$cache/releases"
  exec 9>"$cache/releases/lock"
  flock 9
fi
if [ ! -x "$binaries/vtctl" ]; then
  current_target=${CARGO_TARGET_DIR:-$cache/target}
  mkdir -p "$current_target"
  scratch=$(mktemp -d "$current_target/earlier.XXXXXX")
  trap 'rm -rf "$scratch"' EXIT
  mkdir -p "$scratch/source" "$scratch/target/debug"
  git -C "$root" archive "$commit" | tar -x -C "$scratch/source"
  # Reuse only dependencies. Some of the workspace's crates have the same names in both commits, and cargo would consider them up to date.
  (
    cd "$scratch/target/debug"
    cp -a "$current_target/debug/build" "$current_target/debug/.fingerprint" .
    cp -al "$current_target/debug/deps" .
    # The name of each crate starts with its top-level folder.
    for folder in "$scratch"/source/*/; do
      prefix=$(basename "$folder")
      rm -rf build/"$prefix"-* .fingerprint/"$prefix"-* deps/{,lib}"$prefix"[-_]*
    done
  ) || printf 'build-old-binaries.sh: there is no build to reuse, so this will take a while\n' >&2
  cd "$scratch/source"
  names=(vtsingle vtstorage vtinsert vtselect vtctl)
  # Dependencies are reused only if they have the same profile and features as in the current build. Profiles end both manifests.
  sed -i '/^\[profile\./,$d' Cargo.toml
  sed -n '/^\[profile\./,$p' "$root/Cargo.toml" >>Cargo.toml
  CARGO_TARGET_DIR=$scratch/target CARGO_INCREMENTAL=0 CARGO_TERM_QUIET=true "$root/scripts/with-env.sh" \
    nice "$root/scripts/dev-build.sh" "${names[@]}" >&2 ||
    die "cannot build the binaries of $1"
  mkdir -p "$binaries"
  for name in "${names[@]}"; do
    strip -o "$binaries/$name.partial" "$scratch/target/debug/$name"
    mv "$binaries/$name.partial" "$binaries/$name"
  done
fi
printf '%s\n' "$binaries"
