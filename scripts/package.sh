#!/usr/bin/env bash
# package.sh BINARIES [TARGET]: builds a .tar.gz and, if dpkg-deb is installed, a .deb from vtsingle and vtctl in the directory BINARIES,
# and prints their paths. Both contain the same files. Configuration and units come from deploy/package and deploy/systemd.
#
#   PACKAGE_GZIP  compression level, from 1 to 9 (default: 9)
#   VTCTL         a native vtctl to generate shell completions, if BINARIES is cross-compiled
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
binaries=(vtsingle vtctl)

die() { printf 'package.sh: %s\n' "$*" >&2; exit 1; }

[ $# -ge 1 ] || die 'usage: package.sh BINARIES [TARGET]'
built=$1
target=${2:-$1/packages}
level=${PACKAGE_GZIP:-9}
for name in "${binaries[@]}"; do [ -x "$built/$name" ] || die "no $built/$name: run make build"; done

version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
export LC_ALL=C
case $(readelf --file-header "$built/vtsingle") in
  *X86-64*) arch=amd64 machine=x86_64 ;;
  *AArch64*) arch=arm64 machine=aarch64 ;;
  *) die "$built/vtsingle is neither an x86-64 nor an ARM64 binary" ;;
esac
cross=''
[ "$machine" = "$(uname -m)" ] || cross=$machine-linux-gnu-
# Use the commit time for all timestamps, so that the packages are reproducible.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
umask 022
mkdir -p "$target"

# The installed file tree.
tree=$scratch/vt
doc=$tree/usr/share/doc/vt
mkdir -p "$tree"/usr/{bin,lib/systemd/system} "$doc" "$tree/etc/vt"
for name in "${binaries[@]}"; do "${cross}strip" --strip-debug -o "$tree/usr/bin/$name" "$built/$name"; done
chmod 755 "$tree"/usr/bin/*
"$root/scripts/link-servers.sh" "$tree/usr/bin"
for entry in bash:bash-completion/completions/vtctl zsh:zsh/vendor-completions/_vtctl fish:fish/vendor_completions.d/vtctl.fish; do
  file=$tree/usr/share/${entry#*:}
  mkdir -p "${file%/*}"
  "${VTCTL:-$built/vtctl}" completions "${entry%%:*}" >"$file"
done
install -m 644 "$root"/deploy/systemd/*.service "$tree/usr/lib/systemd/system/"
install -m 644 "$root"/deploy/package/*.toml "$tree/etc/vt/"
install -m 644 "$root/LICENSE" "$doc/copyright"
"$root/scripts/release/components.py" "$machine-unknown-linux-gnu" >"$doc/licenses.txt"
# Keep the repository's layout so that links resolve. This includes alerts, dashboards and Collector configurations.
install -m 644 "$root"/{LICENSE,README.md,CHANGELOG.md,ARCHITECTURE.md,CONTRIBUTING.md,SECURITY.md} "$doc/"
# Follow the link to the library chart, because the archive contains only files.
cp -rL "$root"/{docs,deploy} "$doc/"
find "$doc" -name __pycache__ -prune -exec rm -r {} +
chmod -R u=rwX,go=rX "$doc"

archive=$target/vt-$version-linux-$arch.tar.gz
# Files only, so that unpacking at / does not change existing directories. Of several hard links, only the first can be extracted alone.
(cd "$tree" && echo ./usr/bin/vtsingle && find . -type f ! -path ./usr/bin/vtsingle | sort) \
  | tar -C "$tree" --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c -T - | gzip -n -"$level" >"$archive.new"
mv "$archive.new" "$archive"
printf '%s\n' "$archive"

if ! command -v dpkg-deb >/dev/null; then
  printf 'package.sh: dpkg-deb is missing, so no .deb was built\n' >&2
  exit
fi

# Prints the library dependencies; vtsingle has all of them. dpkg-shlibdeps finds the required versions, but needs a source package.
depends() {
  if [ -z "$cross" ] && command -v dpkg-shlibdeps >/dev/null; then
    mkdir -p "$scratch/source/debian"
    printf 'Source: vt\n\nPackage: vt\nArchitecture: any\n' >"$scratch/source/debian/control"
    # It also warns when it succeeds.
    (cd "$scratch/source" && dpkg-shlibdeps -O "$tree/usr/bin/vtsingle" 2>"$scratch/depends.log") | sed -n 's/^shlibs:Depends=//p' ||
      die "cannot find the packages of the libraries that vtsingle links: $(cat "$scratch/depends.log")"
  else
    printf 'libc6 (>= %s), libgcc-s1, libstdc++6\n' \
      "$(readelf --version-info "$tree/usr/bin/vtsingle" | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p' | sort -V | tail -n 1)"
  fi
}

# The result of du would depend on the file system. Hard links count once.
kib=$(find "$tree" -type f -printf '%i %s\n' | awk '!seen[$1]++ { sum += int(($2 + 1023) / 1024) } END { print sum }')
libraries=$(depends)
mkdir "$tree/DEBIAN"
cat >"$tree/DEBIAN/control" <<END
Package: vt
Version: $version
Architecture: $arch
Maintainer: The authors of vt <vt@localhost>
Installed-Size: $kib
Depends: $libraries, passwd
Section: net
Priority: optional
Description: Distributed tracing backend
 Ingests spans over OTLP, stores them on disk, and serves the Jaeger, Tempo, Prometheus and LogsQL APIs, as one process (vtsingle) or as a cluster
 (vtstorage, vtinsert, vtselect). Services are installed, but not started.
END
# Leave these files as they were released, comments included. After any change, an upgrade prompts users who have edited them.
(cd "$tree" && find etc -type f -printf '/%p\n' | sort) >"$tree/DEBIAN/conffiles"
install -m 755 "$root"/deploy/package/{preinst,postinst,prerm,postrm} "$tree/DEBIAN/"
package=$target/vt_${version}_$arch.deb
find "$tree" -exec touch --date="@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group -Zgzip -z"$level" --build "$tree" "$package.new" >/dev/null
mv "$package.new" "$package"
printf '%s\n' "$package"
