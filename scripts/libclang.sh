#!/usr/bin/env bash
# Links a libclang into $VT_CACHE_DIR/libclang, where bindgen loads it to read RocksDB's headers: the installed one, or else one from PyPI.
# Fails if there is neither.
set -euo pipefail

target=${VT_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/vt}/libclang

installed_libclang() {
  local dir file
  for dir in "${LIBCLANG_PATH:-}" "$(llvm-config --libdir 2>/dev/null || true)" \
    /usr/lib/llvm-*/lib /usr/lib/*-linux-gnu /usr/lib64 /usr/lib /usr/local/lib; do
    [ -n "$dir" ] || continue
    for file in "$dir"/libclang.so "$dir"/libclang.so.* "$dir"/libclang-[0-9]*.so*; do
      [ -f "$file" ] && { printf '%s\n' "$file"; return 0; }
    done
  done
  return 1
}

[ ! -e "$target/libclang.so" ] || exit 0
mkdir -p "$target"
if ! found=$(installed_libclang); then
  python3 -m pip install --quiet --disable-pip-version-check --no-deps --upgrade --target "$target/wheel" libclang==18.1.1
  found=$target/wheel/clang/native/libclang.so
fi
ln -sfn "$found" "$target/libclang.so"
