# SPDX-License-Identifier: Apache-2.0
# lateral.service under a systemd that runs as process 1. reboot.sh runs this script in two boots.
set -eu
say() { echo "## $*"; }
trap 'st=$?; [ $st = 0 ] || { journalctl --no-pager -o short-monotonic | tail -80; cat /run/far.log; }' EXIT
wait_for() { # COMMAND…
	n=300
	until "$@" >/dev/null 2>&1; do
		n=$((n - 1)); [ $n -gt 0 ] || { echo "not so: $*"; "$@"; return 1; }
		sleep 0.2
	done
}
status() { code=0; "$@" >&2 || code=$?; echo $code; }
active() { systemctl is-active lateral || true; }
enabled() { systemctl is-enabled lateral || true; }
install_package() { dpkg -i /run/lateral_1.0.0_amd64.deb | tee /run/dpkg; }
left() { ls -d /var/lib/lateral /run/lateral* /etc/systemd/system/*.wants/lateral* "$@" 2>/dev/null | grep -vc '\.deb$' || true; }
ports() { lateral ports | awk 'NR > 1 { print "## ports:", $3, $4, $5 }'; }
with_flags() { printf '%s\n' "$@" >/etc/lateral/flags; }

# A network without multicast, as in a cloud, and a host name that leads to loopback, as on Debian.
hostname near
printf '127.0.0.1 localhost\n127.0.1.1 near\n' >/etc/hosts
ip netns add far
ip link add eth0 type veth peer name eth0 netns far
ip addr add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip -n far addr add 10.0.0.2/24 dev eth0
ip -n far link set lo up
ip -n far link set eth0 up
far() { LATERAL_RUNTIME_DIR=/run/far ip netns exec far "$@"; }
start_far() { # the hosts share their files, so this one must not look into /etc/lateral
	mkdir -p /var/lib/far
	CONFIGURATION_DIRECTORY=/etc/far ip netns exec far lateral run --host far --runtime-dir /run/far --dir /var/lib/far \
		--join @/root/invitation >>/run/far.log 2>&1 &
	far_pid=$!
}
far_has() { [ "$(far redis-cli get "$1")" = "$1" ]; }

first_boot() {
	# Redis has the port.
	redis-server --save '' --dir /run >/dev/null &
	redis=$!
	wait_for redis-cli -e ping
	install_package
	say "port taken: $(active), $(enabled), advice $(grep -c 'another program is using port 6379' /run/dpkg)"
	lateral doctor | grep '^✗ listener-ports .*6379.*redis-server' && say doctor names the holder
	eval "$(sed -n 's/sudo //; /tee -a/p' /run/dpkg)"
	eval "$(sed -n 's/^Then: sudo //p' /run/dpkg)"
	say "on another port $(redis-cli -p 6380 ping)"
	kill $redis
	wait $redis
	cp /usr/share/lateral/flags /etc/lateral/flags
	dpkg -P lateral
	say "purged: $(left /etc/lateral) left"

	printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
	chmod 755 /usr/sbin/policy-rc.d
	install_package
	say "policy: $(active), $(enabled)"
	rm /usr/sbin/policy-rc.d
	dpkg -P lateral

	install_package
	say "installed: $(active), $(enabled), $(redis-cli ping), next steps $(grep -c 'redis-cli\|sudo lateral invite' /run/dpkg)"
	say listens on $(ss -Hltun | awk '{ print $5 }')
	ports
	say "standalone: doctor $(status lateral doctor), check $(status lateral config check)"
	redis-cli set before before

	# What root can use, and the service cannot.
	(umask 077; echo 0123456789abcdef >/etc/lateral/password)
	with_flags LATERAL_RESP_PASSWORD_FILE=/etc/lateral/password
	say "unreadable password: $(status lateral config check)"
	chown lateral /etc/lateral/password
	lateral config check
	mkdir -m 700 /etc/closed
	mv /etc/lateral/password /etc/closed
	with_flags 'LATERAL_FLAGS="--resp-password-file /etc/closed/password"'
	say "closed directory: $(status lateral config check)"
	install -d -o lateral /srv/data /home/open
	with_flags LATERAL_DIR=/srv/data
	say "read-only directory: $(status lateral doctor)"
	mv /etc/closed/password /home/open
	with_flags LATERAL_RESP_PASSWORD_FILE=/home/open/password
	say "hidden directory: $(status lateral doctor)"

	# The unix socket, as the flags file describes it.
	sed 's/^#\(LATERAL_UNIXSOCKET\)/\1/' /usr/share/lateral/flags >/etc/lateral/flags
	lateral config check
	systemctl restart lateral
	useradd app
	as_app() { setpriv --reuid app --regid app --init-groups "$@"; }
	as_app redis-cli -s /run/lateral-clients/redis.sock ping || say a stranger is refused
	usermod -aG lateral-clients app
	as_app ls /etc/lateral || say "a client gets $(as_app redis-cli -s /run/lateral-clients/redis.sock ping), and no secret"
	cp /usr/share/lateral/flags /etc/lateral/flags

	systemctl stop lateral
	systemctl start lateral.socket
	say "behind its socket: $(redis-cli ping)"
	lateral doctor
	systemctl stop lateral.socket lateral
	systemctl start lateral

	lateral invite | tee /run/invite
	cp /run/invite /root/invitation
	say "invited: $(stat -c '%U %a' /etc/lateral/cluster.secret), $(active)"
	say "alone: doctor $(status lateral doctor)"
	start_far
	wait_for far_has before && say the other host has before
	wait_for lateral mesh --nodes 2
	say "first host: doctor $(status lateral doctor), check $(status lateral config check), cluster $(status lateral doctor --cluster)"
	ports
	redis-cli set after after
	kill $far_pid
	wait $far_pid
}

second_boot() {
	start_far
	systemctl start multi-user.target
	say "rebooted: $(active), $(redis-cli get before), $(redis-cli get after)"
	wait_for far_has after && say the other host is back with after
	wait_for lateral mesh --nodes 2

	dpkg -i /run/lateral_1.1.0_amd64.deb >/run/dpkg
	version=$(lateral stats --json | sed -n 's/.*"version": *"\([^"]*\)".*/\1/p' | head -1)
	say "upgrade advises $(grep -c 'systemctl restart lateral.service' /run/dpkg), runs $version"
	dpkg -r lateral
	say "removed: $(active), kept" $(ls /etc/lateral)
	dpkg -P lateral
	say "purged again: $(left) left"

	# This host is new now, and joins the other one.
	rm -r /etc/lateral
	install_package
	kill $far_pid
	wait $far_pid
	far lateral invite --print --address 10.0.0.2 >/root/invitation
	rm -r /var/lib/far
	start_far
	wait_for far redis-cli -e set after after
	lateral join - </root/invitation
	wait_for lateral mesh --nodes 2
	say "joined: $(active), $(enabled), has $(redis-cli get after)"
	say "joined host: doctor $(status lateral doctor), check $(status lateral config check)"
	systemctl stop lateral
	systemctl enable --now lateral.socket
	systemctl start lateral
	lateral leave
	say "left: $(active), $(enabled), the other misses $(status far lateral forget)"
	say "its socket: $(systemctl is-active lateral.socket), $(systemctl is-enabled lateral.socket), ping $(status redis-cli -e ping)"
	systemctl start lateral.socket
	say "activated all the same: $(redis-cli set lock mine nx | cut -d' ' -f1), status $(status lateral status)"
	systemctl stop lateral.socket lateral
	lateral join - </root/invitation
	say "back: $(active), has $(redis-cli get after)"
	lateral leave
	kill $far_pid
	wait $far_pid

	# Both hosts are new and get one line, this one first.
	rm -r /var/lib/far
	lateral invite --print --address 10.0.0.2,10.0.0.1 >/root/invitation
	say "first of two: join $(status lateral join --force @/root/invitation), again $(status lateral join @/root/invitation), ready $(status lateral ready)"
	start_far
	wait_for redis-cli -e set both both
	wait_for far_has both
	say "founded: $(wc -c </etc/lateral/.founder) bytes of the grant are left"
	kill $far_pid
	wait $far_pid
	say end
}

if [ -e /root/invitation ]; then second_boot; else first_boot; fi
