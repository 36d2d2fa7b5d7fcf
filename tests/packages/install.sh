#!/usr/bin/env bash
# A package is installed, upgraded, removed and purged, over this machine's own files. The data outlasts all of it.
#
#   tests/packages/install.sh BINARY deb|rpm
. tests/packages/common.sh
kind=${2:?deb or rpm}

overlay /
for dir in dev proc; do mount --rbind "/$dir" "$WORK/root/$dir"; done
mount -t tmpfs tmpfs "$WORK/root/run"
for version in 1 2; do
  VERSION=$version DPKG_DEB_COMPRESSOR_TYPE=none conf/package/build.sh "$kind" "$WORK/root/run/$version" "$binary" >/dev/null
done

inside() { chroot "$WORK/root" sh -c "$*"; }
unprivileged() { chroot --userspec nobody "$WORK/root" /usr/bin/talus "$@"; }
config=$WORK/root/etc/talus/talus.toml

# As the unit would.
start() {
  TALUS_CONFIG=/etc/talus/talus.toml chroot --userspec talus:talus "$WORK/root" /usr/bin/talus serve >"$WORK/log" 2>&1 &
  soon inside talus cluster ready
}

case $kind in
  # Images of Debian are set to leave manuals out.
  deb) install="dpkg --no-triggers --path-include='*' --install" remove=("dpkg --no-triggers --"{remove,purge}" talus") ;;
  # Its database does not know that Debian has installed the libraries.
  rpm) install="rpm --upgrade --nodeps" remove=("rpm --erase talus") ;;
esac

inside "$install /run/1/*" >/dev/null
says 'root:talus 750' inside stat -c "'%U:%G %a'" /etc/talus
says 'librocksdb-sys' inside cat /usr/share/doc/talus/THIRD-PARTY-LICENSES
says 'unattended' inside zcat /usr/share/man/man1/talus-serve.1.gz
says 'add-learner' inside "bash -c '. /usr/share/bash-completion/completions/talus
  COMP_WORDS=(talus cluster add) COMP_CWORD=2; _talus talus add cluster; echo \$COMPREPLY'"
start
says OK redis-cli SET greeting hello
says 'trust_local = false' cat "$config"
says 'with sudo' unprivileged cluster health
says healthy inside talus cluster health
token=$(grep '^token' "$config")

printf '[log]\nlevel = "warn"\n' >>"$config"
inside "$install /run/2/*" >/dev/null
kill $! && wait $!
start
says warn redis-cli CONFIG GET loglevel
[[ $(grep '^token' "$config") == "$token" ]]
kill $! && wait $!

for step in "${remove[@]}"; do inside "$step" >/dev/null; done
[[ ! -e $WORK/root/usr/bin/talus && ! -e $WORK/root/etc/talus/talus.toml ]]

inside "$install /run/1/*" >/dev/null
[[ $(grep '^token' "$config") != "$token" ]]
# An upgrade keeps local trust for a configuration without admin settings.
cp conf/package/talus.toml "$config"
inside "$install /run/2/*" >/dev/null
start
says hello redis-cli GET greeting
says healthy unprivileged cluster health
