#!/usr/bin/env bash
# Installs the packages into an empty root, sends and queries spans with the shipped configuration, and then upgrades and removes them.
# Compressing the binaries takes minutes, so this runs only with TEST_LONG. Needs VT_BIN_DIR.
# Tests whose tools are missing are reported as skipped.
set -euo pipefail
[ -n "${TEST_LONG:-}" ] || exit 0
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
: "${VT_BIN_DIR:?set it to the directory of the built binaries}"
. tests/e2e/support/skip.sh

built=$VT_BIN_DIR
. scripts/nodes.sh
need_curl
# Symbols are much of a debug binary, and would only slow down compression.
mkdir "$dir/programs"
for name in vtsingle vtctl; do strip -o "$dir/programs/$name" "$built/$name"; done
PACKAGE_GZIP=1 scripts/package.sh "$dir/programs" "$dir/packages" >/dev/null

expect() { "$@" || fail "check failed: $*"; }

expect_one_server_binary() {
  local name
  for name in vtstorage vtinsert vtselect; do expect test "$root/usr/bin/$name" -ef "$root/usr/bin/vtsingle"; done
}

# round_trip INSERT SELECT: sends the sample traces, and checks that one of their services is found.
round_trip() {
  scripts/sample-traces.sh | curl -fsS -H 'Content-Type: application/json' --data-binary @- "http://$1/v1/traces" >/dev/null
  expect grep -q '"checkout"' <(curl -fsS "http://$2/select/jaeger/api/services")
}

# start_service NAME FLAG…: starts a binary as its unit does, but with paths inside the root, and listening on $addr.
start_service() {
  local name=$1 command word flags=()
  shift
  read -ra command < <(sed -n 's/^ExecStart=//p' "$root/usr/lib/systemd/system/$name.service")
  for word in "${command[@]:1}"; do flags+=("${word/=\//=$root/}"); done
  bin=$root${command[0]%/*}
  run "$name" "$name" "${flags[@]}" --httpListenAddr="$addr" "$@"
  wait_healthy "$name" "$addr"
}
next_addr() { next_port; addr=127.0.0.1:$port; }

# data_path NAME: prints the configured data directory.
data_path() { sed -n "s|^storageDataPath = \"\(.*\)\"|$root\1|p" "$root/etc/vt/$1.toml"; }

# new_root NAME: creates an empty root for `package`.
new_root() {
  root=$dir/$1
  mkdir -p "$root"/etc "$root"/var/lib/dpkg/{info,updates}
  touch "$root"/etc/{passwd,group,shadow,gshadow} "$root/var/lib/dpkg/status"
}

# Runs dpkg on the other root. Maintainer scripts use this machine's tools, because the package's dependencies are not installed there.
package() {
  dpkg --root="$root" --force-script-chrootless --force-depends "$@" </dev/null >>"$dir/dpkg.log" 2>&1 || fail "dpkg $*"
}

root=$dir/archive
mkdir "$root"
tar -C "$root" -xzf "$dir"/packages/*.tar.gz

expect_one_server_binary
expect tar -C "$dir" -xzf "$dir"/packages/*.tar.gz ./usr/bin/vtsingle

doc=$root/usr/share/doc/vt
# Not a process substitution: after a failure, the cleanup would wait for it forever.
links=$(grep -roE --include='*.md' '\]\([^)# ]+' "$doc" | sed 's/](//' | grep -vE '^[^:]*:[a-z]+:')
while IFS=: read -r page link; do
  expect test -e "${page%/*}/$link"
done <<<"$links"
for license in 'The LevelDB Authors' '^librocksdb-sys ' '^tokio '; do expect grep -q "$license" "$doc/licenses.txt"; done
expect test -e "$doc/deploy/alerts/rules.yaml"
expect grep -q discard-lost-spans "$root/usr/share/bash-completion/completions/vtctl"
for unit in "$root"/usr/lib/systemd/system/*.service; do
  expect test -e "$root$(sed -n 's/^Documentation=file://p' "$unit")"
done

if [ "$(id -u)" != 0 ] || ! command -v dpkg >/dev/null || ! command -v useradd >/dev/null; then
  skip 'installation, upgrade and removal of the .deb' 'needs root, dpkg and useradd'
else
  new_root debian
  package --install "$dir"/packages/*.deb
  expect diff -r "$dir/archive/usr" "$root/usr"
  expect_one_server_binary
  user=$(sed -n 's/^vt:[^:]*:\([0-9]*:[0-9]*\):.*/\1/p' "$root/etc/passwd")
  expect test "$(stat -c %u:%g:%a "$root/var/lib/vt")" = "$user:750"
  expect test "$(stat -c %u:%g:%a "$root/etc/vt")" = "0:${user#*:}:750"
fi

single=$(data_path vtsingle)
next_addr
start_service vtsingle --storageDataPath="$single" --otlpGRPCListenAddr=127.0.0.1:0
round_trip "$addr" "$addr"
next_addr
storage=$addr
start_service vtstorage --storageDataPath="$(data_path vtstorage)" --cluster.advertiseAddr="$storage"
next_addr
insert=$addr
start_service vtinsert --storageNode="$storage" --otlpGRPCListenAddr=127.0.0.1:0
next_addr
start_service vtselect --storageNode="$storage"
round_trip "$insert" "$addr"
expect grep -q "$storage" <("$bin/vtctl" members --addr "$storage")
for name in "${!pids[@]}"; do kill_node "$name"; done
printf 'the installed binaries work\n'

if command -v systemd-analyze >/dev/null && [ -e /usr/lib/systemd/system/sysinit.target ]; then
  # The units that vt's units refer to.
  cp -n /usr/lib/systemd/system/*.{target,slice,mount} "$root/usr/lib/systemd/system/"
  expect systemd-analyze verify --man=no --root="$root" "$root"/usr/lib/systemd/system/vt*.service
else
  skip 'check of the systemd units' 'needs systemd'
fi

if [ "$root" = "$dir/debian" ]; then
  # An upgrade and a removal keep the configuration. Even a purge keeps the data.
  printf 'retentionPeriod = "30d"\n' >>"$root/etc/vt/vtsingle.toml"
  package --install "$dir"/packages/*.deb
  expect grep -q 30d "$root/etc/vt/vtsingle.toml"
  package --remove vt
  expect test ! -e "$root/usr/bin/vtsingle"
  expect grep -q 30d "$root/etc/vt/vtsingle.toml"
  package --purge vt
  expect test ! -e "$root/etc/vt/vtsingle.toml"
  expect test -e "$single/data"

  # Earlier packages had one data directory for both binaries. The one that used it keeps its data, and the other does not get it.
  dpkg-deb --raw-extract "$dir"/packages/*.deb "$dir/before"
  rm "$dir/before/DEBIAN/preinst"
  sed -i 's/^Version: .*/Version: 0.1.9/' "$dir/before/DEBIAN/control"
  sed -i 's|^\(storageDataPath = "/var/lib/vt\)/[a-z]*|\1|' "$dir"/before/etc/vt/*.toml
  dpkg-deb -Znone --build "$dir/before" "$dir/before.deb" >/dev/null
  for name in vtsingle vtstorage; do
    new_root "$name"
    package --install "$dir/before.deb"
    expect test "$(data_path "$name")" = "$root/var/lib/vt"
    next_addr
    flags=(--otlpGRPCListenAddr=127.0.0.1:0)
    [ "$name" = vtsingle ] || flags=(--cluster.advertiseAddr="$addr")
    start_service "$name" --storageDataPath="$(data_path "$name")" "${flags[@]}"
    [ "$name" != vtsingle ] || round_trip "$addr" "$addr"
    kill_node "$name"
    package --install "$dir"/packages/*.deb
    expect test "$(data_path "$name")" != "$root/var/lib/vt"
    expect test "$(data_path "$name")" -ef "$root/var/lib/vt"
    start_service "$name" --storageDataPath="$(data_path "$name")" "${flags[@]}"
    [ "$name" != vtsingle ] || expect grep -q '"checkout"' <(curl -fsS "http://$addr/select/jaeger/api/services")
    kill_node "$name"
  done
  expect test ! -e "$(data_path vtsingle)"

  # A cluster node that would not start again keeps its version.
  new_root without-secret
  package --install "$dir/before.deb"
  mkdir -p "$root/etc/systemd/system/multi-user.target.wants"
  ln -s /usr/lib/systemd/system/vtinsert.service "$root/etc/systemd/system/multi-user.target.wants/"
  if (package --install "$dir"/packages/*.deb) 2>/dev/null; then fail 'the upgrade of a node without a secret succeeded'; fi
  expect grep -q 'set cluster.secretFile in /etc/vt/vtinsert.toml' "$dir/dpkg.log"
  printf 'cluster.secretFile = "/etc/vt/secret"\n' >>"$root/etc/vt/vtinsert.toml"
  package --force-confold --install "$dir"/packages/*.deb
  printf 'upgrade and removal of the .deb work\n'
fi
