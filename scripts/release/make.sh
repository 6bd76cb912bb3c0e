#!/usr/bin/env bash
# make.sh FOLDER [REGISTRY [TAG]]: compiles the commit that is checked out, and has assemble.py make a release of it in FOLDER. This is
# `make release`; docs/internals/releasing.md tells the rest. Runs under with-env.sh.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
programs=(vtsingle vtstorage vtinsert vtselect vtctl)
arm=aarch64-unknown-linux-gnu

die() { printf 'release: %s\n' "$*" >&2; exit 1; }

[ $# -ge 1 ] || die 'name the folder for the release'
options=(--out="$(realpath -m "$1")" --registry="${2:-}" --tag="${3:-}")

# Everything that can be wrong is said before the compiler has run for half an hour.
git -C "$root" rev-parse --verify --quiet HEAD >/dev/null || die 'a release is made of a commit, and this is no clone'
[ -z "$(git -C "$root" status --porcelain --untracked-files=no)" ] || die 'a release is made of a commit: commit or stash your changes'
for name in $(compgen -e); do
  case $name in
    *RUSTFLAGS | CFLAGS | CXXFLAGS | CPPFLAGS | LDFLAGS | CARGO_PROFILE_RELEASE_* | CARGO_BUILD_TARGET)
      die "$name is set, so the programs would not be those of this commit alone: unset it" ;;
  esac
done
"$root/scripts/release/assemble.py" --check "${options[@]}"
[[ $CARGO_TARGET_DIR == /* && $CARGO_TARGET_DIR != *[\ :]* ]] || die "CARGO_TARGET_DIR must be a whole path without spaces and colons: $CARGO_TARGET_DIR"
cross=''
if [ "$(uname -m)" != aarch64 ] && command -v aarch64-linux-gnu-g++ >/dev/null; then
  cross=aarch64-linux-gnu
  [ -d "$(rustc --print target-libdir --target "$arm")" ] || die "there is a cross compiler, but Rust lacks its part: rustup target add $arm"
fi

# The compiler sees the same path wherever the clone is. The files get the time of now (-m): with that of the commit, cargo would take
# what it has built of another commit for up to date.
source=$CARGO_TARGET_DIR/release-source
mkdir -p "$CARGO_TARGET_DIR"
exec 9>"$source.lock"
flock 9
trap 'rm -rf "$source"' EXIT
rm -rf "$source"
mkdir "$source"
git -C "$root" archive HEAD | tar -xm -C "$source"
cd "$source"

# With the features that the whole workspace gives to other crates: these are then shared with `make build`.
build=(env LD_PRELOAD="$source/fixed_random.so" cargo build --release --locked --workspace "${programs[@]/#/--bin=}")
export CARGO_INCREMENTAL=0
gcc -O -shared -fPIC -o fixed_random.so scripts/release/fixed_random.c
# `make build` may have left it as chance had it.
cargo clean --quiet --release --locked --package promql-parser
"${build[@]}"
built=("$CARGO_TARGET_DIR/release")
if [ -n "$cross" ]; then
  cargo clean --quiet --release --locked --package promql-parser --target "$arm"
  # The prebuilt RocksDB is for this machine. Without it, librocksdb-sys compiles one.
  env -u ROCKSDB_LIB_DIR -u ROCKSDB_STATIC CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER="$cross-gcc" \
    BINDGEN_EXTRA_CLANG_ARGS="-I$("$cross-gcc" -print-file-name=include) -I/usr/$cross/include" "${build[@]}" --target "$arm"
  built+=("$CARGO_TARGET_DIR/$arm/release")
else
  printf 'release: for this architecture only, as there is no cross compiler for another (aarch64-linux-gnu-g++)\n' >&2
fi

# What else decides on the bytes. The two paths stand in messages of dependencies and of generated code.
{
  printf 'commit %s\n' "$(git -C "$root" rev-parse HEAD)"
  printf 'CARGO_HOME %s\nCARGO_TARGET_DIR %s\n' "${CARGO_HOME:-$HOME/.cargo}" "$CARGO_TARGET_DIR"
  for tool in rustc cargo gcc g++ ${cross:+"$cross-g++"} ld ldd dpkg-deb tar gzip python3; do
    LC_ALL=C "$tool" --version | sed -n 1p
  done
} >build.txt

SOURCE_DATE_EPOCH=$(git -C "$root" log -1 --format=%ct) scripts/release/assemble.py "${options[@]}" --record=build.txt "${built[@]}"
