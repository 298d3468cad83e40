#!/usr/bin/env bash
# Installs, upgrades and removes a .deb or an .rpm in a copy-on-write view of this machine's root, so the real
# package manager and the package's scripts run without changing the machine. test-release.sh runs it in namespaces.
#
#   package.sh WORKDIR PACKAGE VERSION NEXT_PACKAGE NEXT_VERSION
set -euo pipefail
# shellcheck source=packaging/test/checks.sh
. packaging/test/checks.sh
(($$ == 1)) || fail "run packaging/test-release.sh instead"
work=$1 version=$3 next_version=$5 format=${2##*.}
system=$work/system

mkdir "$work"
mount -t tmpfs tmpfs "$work"
mkdir "$work"/{upper,scratch,system}
mount -t overlay overlay -o "lowerdir=/,upperdir=$work/upper,workdir=$work/scratch" "$system"
mount -t proc proc "$system/proc"
for dir in dev run tmp; do mount -t tmpfs tmpfs "$system/$dir"; done
cp -a /dev/{null,zero,urandom} "$system/dev"
cp "$2" "$system/tmp/first.$format"
cp "$4" "$system/tmp/next.$format"
ip link set lo up

enter=(env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot "$system")
inside() { "${enter[@]}" "$@"; }

case $format in
deb)
	# --force-confdef takes the default answer where dpkg would ask about a configuration file.
	install_package() { inside dpkg --no-triggers --force-confdef --install "$1" >/dev/null; }
	remove_package() { inside dpkg --no-triggers --purge quire >/dev/null; }
	new_config=quire.yaml.dpkg-dist
	;;
rpm)
	# On Debian, rpm's database does not know the installed packages.
	install_package() { inside rpm --dbpath /tmp/rpmdb --nodeps --upgrade "$1"; }
	remove_package() { inside rpm --dbpath /tmp/rpmdb --erase quire; }
	new_config=quire.yaml.rpmnew
	;;
esac

# start_broker runs the unit's command as the unit's user.
start_broker() {
	local unit=$system/usr/lib/systemd/system/quire.service user command
	user=$(sed -n 's/^User=//p' "$unit")
	read -ra command < <(sed -n 's/^ExecStart=//p' "$unit")
	"${enter[@]}" setpriv --reuid "$user" --regid "$user" --clear-groups --no-new-privs "${command[@]}" 2>>"$work/log" &
	broker=$!
	eventually inside quire health --config /etc/quire/quire.yaml
}

stop_broker() {
	kill "$broker"
	wait "$broker" || fail "the broker did not stop cleanly"
}

trap '(($? == 0)) || tail -n 20 "$work/log" >&2' EXIT
touch "$work/log"

install_package "/tmp/first.$format"
equal "version" "$(inside quire --version)" "quire $version"
equal "data directory" "$(inside stat -c '%U %G %a' /var/lib/quire)" "quire quire 700"
(($(inside id -u quire) < 1000)) || fail "quire is not a system user"
prints '^complete .* quire$' inside bash -c '. /usr/share/bash-completion/completions/quire && complete -p quire'
# Minimal systems tell dpkg to skip manual pages, so look in the package.
if [[ $format == deb ]]; then list=(dpkg --contents); else list=(rpm --dbpath /tmp/rpmdb --query --list --package); fi
prints '/usr/share/man/man1/quire-topic-create.1.gz$' inside "${list[@]}" "/tmp/first.$format"
equal "problems in the unit" "$(inside systemd-analyze verify quire.service 2>&1 | grep quire || true)" ""
[[ $format != deb ]] || inside setpriv --reuid quire --regid quire --clear-groups quire demo >"$work/log" 2>&1

config=$system/etc/quire/quire.yaml
sed -i 's/^listen: .*/listen: 127.0.0.1:4700/' "$config"
edited=$(<"$config")
client() { inside quire --addr 127.0.0.1:4700 "$@"; }
start_broker
kill -HUP "$broker" # the unit's ExecReload
client topic create orders
client produce orders --value before

install_package "/tmp/next.$format"
equal "version after the upgrade" "$(inside quire --version)" "quire $next_version"
equal "configuration after the upgrade" "$(<"$config")" "$edited"
prints 'the next release adds' cat "$system/etc/quire/$new_config"
client produce orders --value during
stop_broker
start_broker
equal "records after the upgrade" "$(client consume orders 2>/dev/null)" $'before\nduring'
stop_broker

remove_package
[[ ! -e $system/usr/bin/quire ]] || fail "the binary is still installed"
install_package "/tmp/next.$format"
start_broker
equal "records after reinstalling" "$(inside quire consume orders 2>/dev/null)" $'before\nduring'
stop_broker
