#!/usr/bin/env bash
# Brings a machine that has Rust to where this repository builds and tests: system packages (through apt-get,
# when root), rustfmt and clippy, RocksDB, and a Python environment for the end-to-end tests. Does only what is
# missing, says nothing when all is there.
#
#   setup.sh build    what a build needs
#   setup.sh release  that, and what packages and the image are made with
#   setup.sh test     both, and what the checks and end-to-end tests need
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cache=${VT_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/vt}
goal=${1:-build}

die() { printf 'setup.sh: %s\n' "$*" >&2; exit 1; }

# Installs the Debian packages of the commands that are missing; arguments are command:package.
need_commands() {
  local pair missing=() packages=()
  for pair in "$@"; do
    command -v "${pair%%:*}" >/dev/null || { missing+=("${pair%%:*}"); packages+=("${pair##*:}"); }
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  install_packages "${packages[@]}" || die "missing: ${missing[*]} (Debian packages: ${packages[*]})"
}

install_packages() {
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || return 1
  printf 'setup.sh: installing %s\n' "$*" >&2
  { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"; } >&2
}

need_component() {
  cargo "$1" --version >/dev/null 2>&1 || rustup component add "$2" >&2 || die "no cargo $1: add the component $2"
}

# Elsewhere than on Debian and its relatives, `make release` says what it misses, and its tests are skipped.
release_tools() {
  need_commands git:git python3:python3
  command -v dpkg >/dev/null || return 0
  need_commands dpkg-shlibdeps:dpkg-dev
  if [ ! -d /usr/share/ca-certificates/mozilla ] || [ ! -e /usr/share/zoneinfo/UTC ]; then
    install_packages ca-certificates tzdata || die 'missing: the Debian packages ca-certificates and tzdata'
  fi
}

# A virtual environment with the packages of tests/requirements.txt, one for each content of that file.
python_environment() {
  local wanted=$root/tests/requirements.txt venv
  [ -f "$wanted" ] || return 0
  venv=$cache/python/$(cksum <"$wanted" | cut -d' ' -f1)
  if [ ! -f "$venv/complete" ]; then
    python3 -c 'import venv, ensurepip' 2>/dev/null || install_packages python3-venv || die "python3 has no venv"
    rm -rf "$venv"
    mkdir -p "$cache/python"
    python3 -m venv "$venv" >&2
    # Tests say what they skip for want of a package.
    if "$venv/bin/pip" install --quiet --disable-pip-version-check -r "$wanted" >&2; then
      touch "$venv/complete"
    else
      printf 'setup.sh: not all packages of %s can be had\n' "$wanted" >&2
    fi
  fi
  ln -sfn "$venv" "$cache/python/current"
}

# Prometheus and promtool, out of Debian's package, which would start a server.
prometheus_tools() {
  local tools=$cache/tools scratch
  has_prometheus && return
  if command -v apt-get >/dev/null && command -v dpkg-deb >/dev/null; then
    scratch=$(mktemp -d)
    [ "$(id -u)" != 0 ] || apt-get update -qq >&2 || true
    if (cd "$scratch" && apt-get download -qq prometheus >/dev/null 2>&1 && dpkg-deb -x ./prometheus_*.deb tools); then
      mkdir -p "$tools/usr/bin"
      mv "$scratch"/tools/usr/bin/{prometheus,promtool} "$tools/usr/bin/"
    fi
    rm -rf "$scratch"
  fi
  # Tests say what they skip for want of it.
  has_prometheus || printf 'setup.sh: Prometheus cannot be had\n' >&2
}

has_prometheus() {
  local program
  for program in prometheus promtool; do
    command -v "$program" >/dev/null || [ -x "$cache/tools/usr/bin/$program" ] || return 1
  done
}

# SeaweedFS, the S3 server of the tiered storage tests. Debian has no package of it; conda-forge has.
seaweedfs() {
  local tools=$cache/tools
  if command -v weed >/dev/null || [ -x "$tools/usr/bin/weed" ]; then return; fi
  rm -rf "$tools/seaweedfs"
  if command -v micromamba >/dev/null &&
    micromamba create --yes --quiet --prefix "$tools/seaweedfs" --override-channels --channel conda-forge 'seaweedfs>=4.18' >&2; then
    mkdir -p "$tools/usr/bin"
    ln -sfn ../../seaweedfs/bin/weed "$tools/usr/bin/weed"
  else
    # Tests say what they skip for want of it.
    printf 'setup.sh: SeaweedFS cannot be installed: put weed or micromamba on PATH\n' >&2
  fi
}

# The packages of the browser tests, one folder for each content of the lock file, and a link to it beside the tests.
browser_tests() {
  local tests=$root/tests/ui modules
  # Node from elsewhere does not go together with Debian's npm: only what is missing is installed.
  need_commands node:nodejs npm:npm
  # The shell takes half of the whole browser's CPU time, but not every system has it.
  command -v chromium-headless-shell >/dev/null || install_packages chromium-headless-shell || need_commands chromium:chromium
  modules=$cache/node/$(cat "$tests/package.json" "$tests/package-lock.json" | cksum | cut -d' ' -f1)
  if [ ! -f "$modules/complete" ]; then
    rm -rf "$modules"
    mkdir -p "$modules"
    cp "$tests/package.json" "$tests/package-lock.json" "$modules"
    (cd "$modules" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error >&2) || die "npm cannot install the packages of $tests"
    touch "$modules/complete"
  fi
  ln -sfn "$modules/node_modules" "$tests/node_modules"
}

command -v cargo >/dev/null || die "no cargo: install Rust (https://rustup.rs)"
need_commands gcc:gcc g++:g++ ar:binutils flock:util-linux
[ "$(uname -s)" != Linux ] || "$root/scripts/rocksdb.sh"
case $goal in release | test) release_tools ;; esac
if [ "$goal" = test ]; then
  need_commands curl:curl shellcheck:shellcheck
  # Only root can run the tests that need it.
  command -v ip >/dev/null || install_packages iproute2 || true
  need_component fmt rustfmt
  need_component clippy clippy
  python_environment
  prometheus_tools
  seaweedfs
  browser_tests
fi
