#!/usr/bin/env bash
# in-cached-checkout.sh COMMAND…: copies this checkout, with its uncommitted changes, to a fixed path in the cache, and runs the command there.
#
# Cargo detects changes by path and modification time, so a fresh clone recompiles the whole workspace. In the copy, Git writes only the
# files whose content has changed.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
VT_CACHE_DIR=$(realpath -m "${VT_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/vt}")
home=$VT_CACHE_DIR/ci
# In a shared target directory, cargo would take the newer outputs of another checkout for those of the copy.
export VT_CACHE_DIR CARGO_TARGET_DIR=$home/target
# Git sets these for hooks. They would direct the reset below to the original checkout.
# shellcheck disable=SC2046  # one name per word
unset $(git rev-parse --local-env-vars)

mkdir -p "$home"
exec 9>"$home/lock"
flock 9
# A killed run can leave Git's own locks behind.
rm -f "$home"/index{,.lock} "$home"/checkout/.git/{.,refs/heads}/*.lock
git init --quiet "$home/checkout"
cd "$home/checkout"
git fetch --quiet --update-shallow --no-tags "$root" HEAD

# Takes a snapshot of all tracked and new files. Its objects go to the copy, so the original is only read.
snapshot_git() { GIT_INDEX_FILE=$home/index git -C "$root" --git-dir="$home/checkout/.git" --work-tree="$root" "$@"; }
git -C "$root" ls-files -z --cached --others --exclude-standard | snapshot_git update-index -z --add --remove --stdin
tree=$(snapshot_git write-tree)
git update-index -q --refresh || true
git read-tree --reset -u "$tree"
git update-ref HEAD FETCH_HEAD
git clean --quiet --force -d -x

# Close the lock, so that a process that outlives the command does not hold it.
"$@" 9>&-
