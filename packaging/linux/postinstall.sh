#!/bin/sh
# Runs after the .deb or the .rpm is installed or upgraded. It neither starts nor restarts the broker: the nodes of a
# cluster must restart one at a time, each after the previous one has caught up.
set -e

getent group quire >/dev/null || groupadd --system quire
getent passwd quire >/dev/null ||
	useradd --system --gid quire --home-dir /var/lib/quire --no-create-home --shell /usr/sbin/nologin \
		--comment "Quire broker" quire

# The package does not own the data directory, so that removing the package never deletes it.
[ -e /var/lib/quire ] || [ -L /var/lib/quire ] || install -d -m 0700 -o quire -g quire /var/lib/quire

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	if systemctl --quiet is-active quire; then
		echo "The running broker still has the previous version. Restart it with: systemctl restart quire"
	fi
fi
