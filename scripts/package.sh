#!/usr/bin/env bash
# package.sh PROGRAMS [TARGET]: makes a .deb (where there is dpkg-deb) and a .tar.gz of the programs in the folder PROGRAMS, and
# prints their paths. Both have the same files: deploy/package and deploy/systemd hold what is not compiled.
#
#   PACKAGE_GZIP  how hard to compress, from 1 to 9 (default: 9)
#   VTCTL         a vtctl that runs on this machine, where those in PROGRAMS do not: it writes the completions for shells
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
programs=(vtsingle vtstorage vtinsert vtselect vtctl)

die() { printf 'package.sh: %s\n' "$*" >&2; exit 1; }

[ $# -ge 1 ] || die 'name the folder of the built programs'
built=$1
target=${2:-$1/packages}
level=${PACKAGE_GZIP:-9}
for name in "${programs[@]}"; do [ -x "$built/$name" ] || die "no $built/$name: run make build"; done

version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
export LC_ALL=C
case $(readelf --file-header "$built/vtsingle") in
  *X86-64*) arch=amd64 machine=x86_64 ;;
  *AArch64*) arch=arm64 machine=aarch64 ;;
  *) die "$built/vtsingle is a program neither for x86-64 nor for ARM64" ;;
esac
cross=''
[ "$machine" = "$(uname -m)" ] || cross=$machine-linux-gnu-
# Times in the packages are those of the commit, so that the same programs give the same packages.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
umask 022
mkdir -p "$target"

# The files as they are installed.
tree=$scratch/vt
doc=$tree/usr/share/doc/vt
mkdir -p "$tree"/usr/{bin,lib/systemd/system} "$doc" "$tree/etc/vt"
for name in "${programs[@]}"; do "${cross}strip" --strip-debug -o "$tree/usr/bin/$name" "$built/$name"; done
chmod 755 "$tree"/usr/bin/*
for place in bash:bash-completion/completions/vtctl zsh:zsh/vendor-completions/_vtctl fish:fish/vendor_completions.d/vtctl.fish; do
  file=$tree/usr/share/${place#*:}
  mkdir -p "${file%/*}"
  "${VTCTL:-$built/vtctl}" completions "${place%%:*}" >"$file"
done
install -m 644 "$root"/deploy/systemd/*.service "$tree/usr/lib/systemd/system/"
install -m 644 "$root"/deploy/package/*.toml "$tree/etc/vt/"
install -m 644 "$root/LICENSE" "$doc/copyright"
# As in the repository, so that links lead somewhere; with alerts, dashboards and configurations of Collectors.
install -m 644 "$root"/{LICENSE,README.md,CHANGELOG.md,ARCHITECTURE.md,CONTRIBUTING.md} "$doc/"
cp -r "$root"/{docs,deploy} "$doc/"
find "$doc" -name __pycache__ -prune -exec rm -r {} +
chmod -R u=rwX,go=rX "$doc"

archive=$target/vt-$version-linux-$arch.tar.gz
# Files only: unpacked at /, it leaves the directories there as they are.
(cd "$tree" && find . -type f | sort) \
  | tar -C "$tree" --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c -T - | gzip -n -"$level" >"$archive.new"
mv "$archive.new" "$archive"
printf '%s\n' "$archive"

if ! command -v dpkg-deb >/dev/null; then
  printf 'package.sh: no .deb, for want of dpkg-deb\n' >&2
  exit
fi

# What the programs are linked to, vtsingle to all of it. dpkg-shlibdeps knows which versions they need, and demands a source package.
depends() {
  if [ -z "$cross" ] && command -v dpkg-shlibdeps >/dev/null; then
    mkdir -p "$scratch/source/debian"
    printf 'Source: vt\n\nPackage: vt\nArchitecture: any\n' >"$scratch/source/debian/control"
    (cd "$scratch/source" && dpkg-shlibdeps -O "$tree/usr/bin/vtsingle" 2>/dev/null) | sed -n 's/^shlibs:Depends=//p'
  else
    printf 'libc6 (>= %s), libgcc-s1, libstdc++6\n' \
      "$(readelf --version-info "$tree/usr/bin/vtsingle" | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p' | sort -V | tail -n 1)"
  fi
}

# Not by du, whose answer depends on the file system.
kib=$(find "$tree" -type f -printf '%s\n' | awk '{ sum += int(($1 + 1023) / 1024) } END { print sum }')
mkdir "$tree/DEBIAN"
cat >"$tree/DEBIAN/control" <<END
Package: vt
Version: $version
Architecture: $arch
Maintainer: The authors of vt <vt@localhost>
Installed-Size: $kib
Depends: $(depends), passwd
Section: net
Priority: optional
Description: Store for distributed traces
 Takes spans over OTLP, keeps them on disk, and answers the APIs of Jaeger, Tempo and Prometheus, and LogsQL: as one process (vtsingle) or as a cluster
 (vtstorage, vtinsert, vtselect). Services are installed, but not started.
END
(cd "$tree" && find etc -type f -printf '/%p\n' | sort) >"$tree/DEBIAN/conffiles"
install -m 755 "$root"/deploy/package/{preinst,postinst,prerm,postrm} "$tree/DEBIAN/"
package=$target/vt_${version}_$arch.deb
find "$tree" -exec touch --date="@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group -Zgzip -z"$level" --build "$tree" "$package.new" >/dev/null
mv "$package.new" "$package"
printf '%s\n' "$package"
