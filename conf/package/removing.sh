#!/bin/sh
# Before the files of the deb or the rpm go. The data and its user stay, also after a purge.
set -e

# What dpkg and rpm say unless a newer version follows.
[ "$1" = remove ] || [ "$1" = 0 ] || exit 0
[ ! -d /run/systemd/system ] || systemctl stop talus
rm -f /etc/systemd/system/multi-user.target.wants/talus.service
