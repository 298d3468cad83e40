#!/bin/sh
# Stops the broker when the package is removed, but not when it is upgraded. For a removal, dpkg passes "remove" and
# rpm passes 0.
set -e

case $1 in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl disable --now quire || true
	fi
	;;
esac
