#!/usr/bin/env bash
# A fresh Debian without a compiler is booted: the tarball serves, and the deb under systemd, with all that the unit forbids.
#
#   tests/packages/systemd.sh BINARY DEBIAN_ROOT
. tests/packages/common.sh

overlay "${2:?a root file system with systemd}"
for kind in tarball deb; do DPKG_DEB_COMPRESSOR_LEVEL=1 conf/package/build.sh $kind "$WORK/root/root" "$binary" >/dev/null; done
VERSION=99 DPKG_DEB_COMPRESSOR_TYPE=none conf/package/build.sh deb "$WORK/root/root/next" "$binary" >/dev/null
confine
systemd-nspawn --quiet --boot --register=no --keep-unit --console=passive --directory "$WORK/root" &
nspawn=$!
inside() { nsenter --all --target "$(pgrep --parent $nspawn)" sh -c "$*"; }
property() { inside systemctl show --value --property "$1" talus; }
trap '(($? == 0)) || inside journalctl --unit talus | tail -n 30' EXIT
soon inside systemctl is-active multi-user.target
# nspawn lends no controller of the old kind of control groups.
[[ ! -d /sys/fs/cgroup/memory ]] || inside 'mount -o remount,bind,rw /sys/fs/cgroup/memory && systemctl daemon-reexec'

TIMEFORMAT='from the tarball to the first SET: %1R s'
time {
  inside 'cd /root && tar xzf talus-*.tar.gz && talus-*/talus serve' >/dev/null 2>&1 &
  soon says OK redis-cli SET greeting hello
}
redis-cli SHUTDOWN && wait $!

TIMEFORMAT='from the deb to the first SET: %1R s'
time {
  says 'systemctl enable --now talus' inside apt-get install --yes --no-install-recommends /root/*.deb
  inside systemctl --quiet enable --now talus
  says OK redis-cli SET greeting hello
}
says 'node 1, leader: serves' property StatusText
inside systemd-analyze verify --man=no talus.service
inside systemd-analyze security --threshold=20 talus.service | tail -n 1

# What needs other calls of the system than serving does.
inside mkdir -p /etc/systemd/system/talus.service.d
printf '[Service]\nEnvironment=TALUS_BACKUP__LOCATION=/var/log/talus/backups\nMemoryMax=1G\n' |
  inside 'cat >/etc/systemd/system/talus.service.d/test.conf && systemctl daemon-reload && systemctl restart talus'
inside 'talus backup create && talus cluster snapshot && talus cluster verify' >/dev/null
says 3 redis-cli EVAL 'return 1 + 2' 0
soon says "\"memory\":$((1 << 30))" inside journalctl --unit talus
[[ $(property NRestarts) == 0 ]]

inside "printf '[log]\nlevel = \"warn\"\n' >>/etc/talus/talus.toml && systemctl reload talus"
soon says warn redis-cli CONFIG GET loglevel
says failed inside 'echo nonsense >>/etc/talus/talus.toml; systemctl reload talus'
inside "sed -i /nonsense/d /etc/talus/talus.toml"

inside systemctl kill --signal KILL talus
soon says 1 property NRestarts
soon says hello redis-cli GET greeting

pid=$(property MainPID)
says 'systemctl restart talus' inside apt-get install --yes --no-install-recommends /root/next/*.deb
[[ $(property MainPID) == "$pid" ]]
inside apt-get purge --yes talus >/dev/null
says 'Connection refused' redis-cli PING
inside test -s /var/lib/talus/CURRENT
