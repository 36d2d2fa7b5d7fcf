#!/bin/sh
# Pre-removal script for the deb and rpm. The data and the talus user are kept, even after a purge.
set -e

# dpkg passes "remove" and rpm passes 0 for a removal. Do nothing on an upgrade.
[ "$1" = remove ] || [ "$1" = 0 ] || exit 0
[ ! -d /run/systemd/system ] || systemctl stop talus
rm -f /etc/systemd/system/multi-user.target.wants/talus.service
