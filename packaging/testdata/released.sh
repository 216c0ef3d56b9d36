# SPDX-License-Identifier: Apache-2.0
# A service of a release's package that has no default service, upgraded under a systemd that runs as process 1. reboot.sh runs this script in two boots.
set -eu
say() { echo "## $*"; }
trap '[ $? = 0 ] || journalctl --no-pager -o short-monotonic | tail -80' EXIT
version() { lateral stats --json | sed -n 's/.*"version": *"\([^"]*\)".*/\1/p' | head -1; }
default_service() { echo "default service $(systemctl is-active lateral), $(systemctl is-enabled lateral)"; }

ip link add eth0 type veth peer name eth1
ip addr add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip link set eth1 up
ip route add 224.0.0.0/4 dev eth0

first_boot() {
	dpkg -i /run/lateral_0.9.0_amd64.deb
	mkdir /etc/lateral/web
	lateral init /etc/lateral/web/cache.ccf
	echo 'LATERAL_FLAGS=--resp 127.0.0.1:6379 --resp-map 0=SessionCache' >/etc/lateral/web/flags
	systemctl enable --now lateral@web
	lateral ready --wait 60s
	redis-cli set key value

	dpkg -i /run/lateral_1.1.0_amd64.deb | tee /run/dpkg
	say "upgraded: runs $(version), has $(redis-cli get key), advice $(grep -c 'systemctl restart lateral@web' /run/dpkg), $(default_service)"
	lateral config check
	say "doctor warns of $(lateral doctor | awk '$1 == "!" { print $2 }' | paste -sd' '), and sees $(lateral doctor | grep -o '[0-9]* failures*')"
	systemctl restart lateral@web
	redis-cli set key again
	say "restarted: runs $(version), region has $(lateral get SessionCache key)"
}

second_boot() {
	systemctl start multi-user.target
	lateral ready --wait 60s
	say "rebooted: runs $(version), $(redis-cli ping), $(default_service)"
}

if [ -e /etc/lateral/web ]; then second_boot; else first_boot; fi
