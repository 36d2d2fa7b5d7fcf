#!/bin/sh
# After the files of the deb or the rpm are in place. It starts nothing, for a first start founds a cluster, and
# restarts nothing, for the members of a cluster must do that one after the other.
set -e

getent passwd talus >/dev/null ||
  useradd --system --user-group --home-dir /var/lib/talus --no-create-home --shell /usr/sbin/nologin talus
[ -d /var/lib/talus ] || install -d -o talus -g talus -m 750 /var/lib/talus
# Passwords and secrets are kept there.
chgrp talus /etc/talus
chmod 750 /etc/talus

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
if systemctl --quiet is-active talus; then
  echo "Talus still runs its old version. On one node after the other: systemctl restart talus"
else
  echo "Talus is set up in /etc/talus/talus.toml, and started by: systemctl enable --now talus"
fi
