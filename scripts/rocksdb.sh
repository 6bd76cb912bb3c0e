#!/usr/bin/env bash
# rocksdb.sh [--compile]: provides RocksDB outside the checkout, and writes the variables that make cargo use it.
#
# It prefers a download (rocksdb-prebuilt.sh). Binaries that link that library run only on this machine, so packages and releases pass
# --compile. Once the compiled library exists, all builds use it, because each switch recompiles the storage crates.
#
# `cargo build` also works without this step, but librocksdb-sys then compiles 343 C++ files for each profile and target directory. This
# script compiles the same sources with the same defines and machine flags in chunks of several files, which takes a quarter of the time,
# and shares the result between all builds.
#
# The result is $VT_CACHE_DIR/env.sh; source it before running cargo. The script is fast if the cache is current, and safe to interrupt.
#
#   VT_CACHE_DIR  the cache directory (default: ${XDG_CACHE_HOME:-$HOME/.cache}/vt)
#   VT_JOBS       parallel compiler jobs (default: number of processors)
#   CXX, CXXFLAGS as usual
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cache=${VT_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/vt}
jobs=${VT_JOBS:-$(getconf _NPROCESSORS_ONLN)}
cxx=${CXX:-g++}
chunk_files=15

# The compiler settings of librocksdb-sys's build.rs on Linux, for the version and features that were last reviewed.
reviewed_checksum=2dbb97b102a2c13f0192ee75a49d4fc0f84fa0692ac9ffc84d364a7a28b472a3
reviewed_features=bindgen-runtime,lz4,lz4-sys,static,zstd,zstd-sys
standard=-std=c++20
defines=(
  -DLZ4=1 -DZSTD=1 -DNDEBUG=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX
  -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT
  -DROCKSDB_RANGESYNC_PRESENT
)

say() { printf 'rocksdb.sh: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

# The registry folder of a locked dependency, named by its crate name.
crate_dir() {
  grep -o "\"manifest_path\":\"[^\"]*/$1-[0-9][^\"/]*/Cargo.toml\"" <<<"$metadata" \
    | sed 's/^"manifest_path":"//; s|/Cargo.toml"$||' | sort -u | tail -n 1
}

# The rustflags cargo will use for the host: RUSTFLAGS, else the host's table of .cargo/config.toml.
rust_flags() {
  if [ -n "${RUSTFLAGS:-}" ]; then
    printf '%s\n' "$RUSTFLAGS"
  else
    awk -v table="[target.$host]" '
      /^\[/ { inside = ($0 == table) }
      inside && /^rustflags/ { gsub(/.*\[|\].*/, ""); gsub(/", *"|"/, " "); print }' "$root/.cargo/config.toml"
  fi
}

# Machine flags for the C++ compiler, as the crate's build script derives them from rustc's.
machine_flags() {
  local flags features feature cpu
  flags=$(rust_flags)
  cpu=$(grep -o 'target-cpu=[^ ]*' <<<"$flags" | tail -n 1 | cut -d= -f2) || true
  # shellcheck disable=SC2086  # several flags in one string
  features=$(rustc --print cfg --target "$host" $flags | sed -n 's/^target_feature="\(.*\)"$/\1/p')
  case $host in
    x86_64-*)
      [ -z "$cpu" ] || printf -- '-march=%s ' "$cpu"
      for feature in sse2:sse2 sse4.1:sse4.1 sse4.2:sse4.2 avx2:avx2 bmi1:bmi lzcnt:lzcnt pclmulqdq:pclmul; do
        ! grep -qxF "${feature%%:*}" <<<"$features" || printf -- '-m%s ' "${feature##*:}"
      done ;;
    aarch64-*)
      if [ -n "$cpu" ]; then
        printf -- '-mcpu=%s ' "$cpu"
      elif grep -qxF crc <<<"$features" && grep -qxF aes <<<"$features"; then
        printf -- '-march=armv8-a+crc+aes+crypto '
      fi ;;
  esac
}

# Fails unless the crate's build script and features are those that `standard` and `defines` were copied from.
check_reviewed() {
  local checksum features
  checksum=$(sha256sum <"$sys/build.rs" | cut -d' ' -f1)
  features=$(cargo tree --offline --workspace -i librocksdb-sys --depth 0 -f '{f}' 2>/dev/null | head -n 1)
  if [ "$checksum" != "$reviewed_checksum" ]; then
    die "$sys/build.rs has changed. Compare its function build_rocksdb with standard, defines and machine_flags in this script," \
      "then set reviewed_checksum=$checksum"
  fi
  if [ "$features" != "$reviewed_features" ]; then
    die "the features of librocksdb-sys have changed. Add the defines that $sys/build.rs sets for them to this script," \
      "then set reviewed_features=$features"
  fi
}

# Precompiles the most used headers into $1.gch, because parsing them takes a quarter of the compile time. If that fails, the compiler
# parses them for each chunk.
precompile_headers() {
  (cd "$sys/rocksdb" && xargs grep -hoE '^#include ["<][^">]+[">]' <"$2") | sort | uniq -c |
    awk '$1 >= 20 { print $2, $3 }' >"$1"
  # shellcheck disable=SC2086  # flags are several words
  $cxx $flags $includes -x c++-header "$1" -o "$1.gch" 2>/dev/null || : >"$1"
}

# Compiles the files listed in $1 as one translation unit; halves the list when their private names clash.
compile_chunk() {
  local list=$1 count half
  sed 's/.*/#include "&"/' "$list" >"$list.cc"
  # shellcheck disable=SC2086  # flags are several words
  if $cxx -include "$headers" $flags $includes -c "$list.cc" -o "$list.o" 2>"$list.log"; then
    return 0
  fi
  count=$(wc -l <"$list")
  if [ "$count" -le 1 ]; then
    # A file that does not include the common headers before its own.
    # shellcheck disable=SC2086
    $cxx $flags $includes -c "$list.cc" -o "$list.o"
    return
  fi
  rm -f "$list.o"
  half=$(((count + 1) / 2))
  head -n "$half" "$list" >"${list}a"
  tail -n +"$((half + 1))" "$list" >"${list}b"
  compile_chunk "${list}a" && compile_chunk "${list}b"
}

build_library() {
  local target=$1 work
  rm -rf "$cache"/rocksdb/.build.*
  work=$(mktemp -d "$cache/rocksdb/.build.XXXXXX")
  # shellcheck disable=SC2064  # expand $work now
  trap "rm -rf '$work'" EXIT
  say "compiling RocksDB $version with $jobs jobs into $target: this takes a few minutes, once for all builds"
  {
    # build_version.cc needs values from RocksDB's own build; the crate provides a filled-in copy.
    grep -vx 'util/build_version.cc' "$sys/rocksdb_lib_sources.txt" | tr -d '\r' | sed '/^ *$/d; s/^ *//; s/ *$//'
    printf '%s\n' "$sys/build_version.cc"
  } >"$work/sources"
  (cd "$work" && split -l "$chunk_files" -d -a 3 sources chunk.)
  parts=$(find "$work" -name 'chunk.*' | wc -l)
  headers=$work/common.h
  precompile_headers "$headers" "$work/sources"
  export cxx flags includes headers parts
  export -f compile_chunk
  # shellcheck disable=SC2016  # expanded by the inner shell
  # Close the lock (9), so that compilers that outlive a killed script do not hold it.
  find "$work" -name 'chunk.*' -print0 | sort -z \
    | xargs -0 -n 1 -P "$jobs" bash -c '
      set -eu
      compile_chunk "$1"
      touch "$1.done"
      printf "rocksdb.sh: %s of %s parts compiled\n" "$(find "${1%/*}" -name "*.done" | wc -l)" "$parts" >&2' compile 9>&- \
    || die "RocksDB did not compile"
  mkdir "$work/out"
  (cd "$work" && ar crs out/librocksdb.a chunk.*.o)
  printf '%s\n' "$flags" >"$work/out/flags"
  mv "$work/out" "$target"
  rm -rf "$work"
  trap - EXIT
}

# write_env DIR static|dynamic
write_env() {
  local new linkage='unset ROCKSDB_STATIC'
  [ "$2" != static ] || linkage='export ROCKSDB_STATIC=1'
  new=$(mktemp "$cache/.env.XXXXXX")
  cat >"$new" <<END
# Written by scripts/rocksdb.sh; source it before cargo.
export ROCKSDB_LIB_DIR='$1'
$linkage
export LIBCLANG_PATH='$cache/libclang'
export BINDGEN_EXTRA_CLANG_ARGS='-I$("$cxx" -print-file-name=include)'
END
  chmod 644 "$new"
  if cmp -s "$new" "$cache/env.sh"; then rm -f "$new"; else mv "$new" "$cache/env.sh"; fi
}

command -v "$cxx" >/dev/null || die "no C++ compiler: $cxx (set CXX)"
mkdir -p "$cache/rocksdb"
exec 9>"$cache/rocksdb/.lock"
! command -v flock >/dev/null || flock 9

cd "$root"
cargo fetch --quiet
metadata=$(cargo metadata --format-version 1 --offline)
host=$(rustc -vV | sed -n 's/^host: //p')
sys=$(crate_dir librocksdb-sys)
zstd=$(crate_dir zstd-sys)
lz4=$(crate_dir lz4-sys)
if [ -z "$sys" ] || [ -z "$zstd" ] || [ -z "$lz4" ]; then
  die "librocksdb-sys, zstd-sys or lz4-sys is not in Cargo.lock"
fi
for header in "$zstd/zstd/lib/zstd.h" "$lz4/liblz4/lib/lz4.h"; do [ -f "$header" ] || die "no $header"; done
case $host in *-linux-*) ;; *) die "only Linux is supported here, not $host: use plain cargo build" ;; esac

check_reviewed
version=$(basename "$sys" | sed 's/^librocksdb-sys-//')
flags="$standard -O2 -fPIC -ffunction-sections -fdata-sections -w -include cstdint \
${defines[*]} $(machine_flags)${CXXFLAGS:-}"
includes="-I$sys/rocksdb/include -I$sys/rocksdb -I$sys -I$zstd/zstd/lib -I$lz4/liblz4/lib"
key=$(printf '%s\n' "$flags" "$includes" "$chunk_files" "$("$cxx" --version | head -n 1)" | cksum | cut -d' ' -f1)
library=$cache/rocksdb/$version-$key

[ -z "${VT_ROCKSDB_PRINT_FLAGS:-}" ] || { printf '%s\n' "$flags"; exit 0; }
scripts/libclang.sh || die 'no libclang: install it, or pip for python3'
# The crate's version ends in RocksDB's, as in 0.19.0+11.8.1.
prebuilt=$cache/rocksdb/conda-forge-${version#*+}
if [ -f "$library/librocksdb.a" ]; then
  write_env "$library" static
elif [ "${1:-}" != --compile ] && scripts/rocksdb-prebuilt.sh "${version#*+}" "$prebuilt"; then
  write_env "$prebuilt/link" dynamic
else
  [ "${1:-}" = --compile ] || say "no prebuilt RocksDB: that needs micromamba, and version ${version#*+} on conda-forge"
  build_library "$library"
  write_env "$library" static
fi
