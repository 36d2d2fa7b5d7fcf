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

# Only a first installation turns local trust off; in the shipped file, that would also reach upgrades.
# For a first installation, dpkg passes "configure" without a previous version, and rpm passes 1.
config=/etc/talus/talus.toml
if { [ "$1:${2:-}" = configure: ] || [ "$1" = 1 ]; } && [ -f $config ] &&
  ! grep -Eq "^[[:space:][\"']*admin" $config; then
  token=$(od -An -N32 -tx1 /dev/urandom | tr -d ' \n')
  printf '\n[admin]\ntrust_local = false\ntoken = "%s"\n' "$token" >>$config
  echo "Generated admin.token in $config. Run commands with sudo to use it: sudo talus cluster status"
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
if systemctl --quiet is-active talus; then
  echo "Talus is still running the old version. On one node at a time, run: systemctl restart talus"
else
  echo "Configure Talus in /etc/talus/talus.toml, then start it with: systemctl enable --now talus"
fi
