#!/bin/sh
# The data directory and the user that owns it stay, even after a purge.
set -e

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
