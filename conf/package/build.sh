#!/usr/bin/env bash
# Packs binaries of `talus`, for `make tarball`, `deb`, `rpm`, `image` and `release`.
#
#   conf/package/build.sh KIND OUT_DIR BINARY...
#
# The binaries are of one version, for x86-64 or arm64. The first must run here: it writes the manual.
set -euo pipefail
umask 022

kind=${1:?tarball, deb, rpm or image}
out=$(realpath -m "${2:?a directory}")
talus=$(realpath "${3:?a binary}")
here=$(dirname "$(realpath "$0")")
checkout=$here/../..
VERSION=${VERSION:-$("$talus" version | cut -d ' ' -f 2)}
# The same binary gives the same package.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$checkout" log -1 --format=%ct 2>/dev/null || date +%s)}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/context/tree

# PATH: writes a file of the tree
put() { install -D -m 644 /dev/stdin "$tree/$1"; }

# PATH
put_binary() { install -D --strip --strip-program="$machine-linux-gnu-strip" "$binary" "$tree/$1"; }

# DIR
put_licenses() { (cd "$checkout" && conf/package/sbom.py | conf/package/licenses.py) | put "$1/THIRD-PARTY-LICENSES"; }

# UNIT_DIR ZSH_DIR: what deb and rpm have alike, but for these two
lay_out() {
  put_binary usr/bin/talus
  put etc/talus/talus.toml <"$here/talus.toml"
  put "$1/talus.service" <"$here/talus.service"
  "$talus" completions bash | put usr/share/bash-completion/completions/talus
  "$talus" completions fish | put usr/share/fish/vendor_completions.d/talus.fish
  "$talus" completions zsh | put "usr/share/zsh/$2/_talus"
  put_licenses usr/share/doc/talus
  put usr/share/doc/talus/README.md <"$checkout/README.md"
  gzip -9n <"$checkout/CHANGELOG.md" | put usr/share/doc/talus/NEWS.gz
  mkdir -p "$tree/usr/share/man/man1"
  "$talus" man "$tree/usr/share/man/man1"
  gzip -9n "$tree"/usr/share/man/man1/*
}

tarball() {
  local name=talus-$VERSION-linux-$ARCH
  put_binary "$name/talus"
  put_licenses "$name"
  cp "$checkout"/{README.md,CHANGELOG.md,LICENSE} "$tree/$name"
  tar -czf "$out/$name.tar.gz" -C "$tree" --sort=name --owner=0 --group=0 --mtime="@$SOURCE_DATE_EPOCH" "$name"
}

deb() {
  lay_out lib/systemd/system vendor-completions
  printf 'Copyright 2026 The Talus authors\nLicense: Apache-2.0, in /usr/share/common-licenses/Apache-2.0\n' |
    put usr/share/doc/talus/copyright
  printf 'talus (%s) stable; urgency=medium\n\n  * See NEWS.gz.\n\n -- %s  %s\n' "$VERSION" \
    "$(sed -n 's/^Maintainer: //p' "$here/control")" "$(date -uRd "@$SOURCE_DATE_EPOCH")" |
    gzip -9n | put usr/share/doc/talus/changelog.gz
  (cd "$tree" && find usr lib -type f | sort | xargs md5sum) | put DEBIAN/md5sums
  VERSION=$VERSION ARCH=$ARCH KILOBYTES=$(du -sk --apparent-size "$tree" | cut -f 1) GCC=$(g++ -dumpversion) \
    GLIBC=$(readelf -V "$binary" | grep -oP 'GLIBC_\K[0-9.]+' | sort -V | tail -n 1) \
    envsubst <"$here/control" | put DEBIAN/control
  echo /etc/talus/talus.toml | put DEBIAN/conffiles
  install "$here/installed.sh" "$tree/DEBIAN/postinst"
  install "$here/removing.sh" "$tree/DEBIAN/prerm"
  dpkg-deb --root-owner-group --build "$tree" "$out" >/dev/null
}

rpm() {
  lay_out usr/lib/systemd/system site-functions
  put usr/share/doc/talus/LICENSE <"$checkout/LICENSE"
  rpmbuild -bb --quiet --target "$machine" -D "talus_version $VERSION" -D "tree $tree" -D "here $here" \
    -D "_topdir $work" -D "_dbpath $work/db" -D "_rpmdir $out" -D '_rpmfilename talus-%{VERSION}-1.%{ARCH}.rpm' \
    -D '__os_install_post %{nil}' -D '_build_id_links none' -D '_buildhost talus' \
    -D 'use_source_date_epoch_as_buildtime 1' -D 'clamp_mtime_to_source_date_epoch 1' "$here/talus.spec" >/dev/null
}

# Debian's libraries and CAs, without their scripts. Scanners find their versions in status.d.
put_debian() {
  # By lists of its own: those of this machine may be old, or lack that architecture.
  local package apt=(apt-get -qq -o APT::Sandbox::User="$(id -un)" -o APT::Architecture="$ARCH" -o APT::Architectures="$ARCH"
    -o Dir::State::Lists="$work/lists" -o Dir::State::Status=/dev/null -o Dir::Cache="$work")
  mkdir -p "$work/lists/partial"
  (cd "$work" && "${apt[@]}" update && "${apt[@]}" download libc6 libgcc-s1 libstdc++6 ca-certificates)
  for package in "$work"/*.deb; do
    dpkg-deb --extract "$package" "$tree"
    dpkg-deb --field "$package" | put "var/lib/dpkg/status.d/$(dpkg-deb --field "$package" Package)"
    rm "$package"
  done
  cat "$tree"/usr/share/ca-certificates/mozilla/* | put etc/ssl/certs/ca-certificates.crt
  put etc/os-release </etc/os-release
  rm -r "$tree"/usr/{lib/*/gconv,sbin,share/{ca-certificates,man}}
}

# In Docker's format, which every runtime reads: that of OCI has no place for a health check.
image() {
  local buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
  mkdir -p "$tree" "$work/context/empty"
  put_debian
  install -d -m 1777 "$tree/tmp"
  put_binary usr/bin/talus
  put usr/share/doc/talus/LICENSE <"$checkout/LICENSE"
  put_licenses usr/share/doc/talus
  echo 'talus:x:65532:65532::/data:/nonexistent' | put etc/passwd
  rm -f "$out/talus-$VERSION-$ARCH.image.tar"
  "${buildah[@]}" build --quiet --isolation chroot --format docker --arch "$ARCH" --timestamp "$SOURCE_DATE_EPOCH" \
    --label "org.opencontainers.image.version=$VERSION" --file "$here/../image/Containerfile" \
    --tag "docker-archive:$out/talus-$VERSION-$ARCH.image.tar:localhost/talus:$VERSION" "$work/context" >/dev/null
}

mkdir -p "$out"
for binary in "${@:3}"; do
  case $(readelf -h "$binary") in
    *X86-64*) machine=x86_64 ARCH=amd64 ;;
    *AArch64*) machine=aarch64 ARCH=arm64 ;;
    *) echo "$binary is neither for x86-64 nor for arm64" >&2 && exit 1 ;;
  esac
  if [[ $(readelf -d "$binary") == *librocksdb* ]]; then
    echo "$binary needs a shared RocksDB library; build a self-contained binary with make static or make dist" >&2
    exit 1
  fi
  rm -rf "$tree"
  "$kind"
  echo "built: the $kind for $ARCH in $out"
done
