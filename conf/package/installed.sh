#!/bin/sh
# Post-install script for the deb and rpm. It does not start Talus, because the first start bootstraps a
# cluster, and does not restart it, because members must restart one at a time.
set -e

getent passwd talus >/dev/null ||
  useradd --system --user-group --home-dir /var/lib/talus --no-create-home --shell /usr/sbin/nologin talus
[ -d /var/lib/talus ] || install -d -o talus -g talus -m 750 /var/lib/talus
# This directory holds passwords and secrets.
chgrp talus /etc/talus
chmod 750 /etc/talus

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
if systemctl --quiet is-active talus; then
  echo "Talus is still running the old version. On one node at a time, run: systemctl restart talus"
else
  echo "Configure Talus in /etc/talus/talus.toml, then start it with: systemctl enable --now talus"
fi
