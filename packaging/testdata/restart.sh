# SPDX-License-Identifier: Apache-2.0
# What becomes of the connections of clients, under a systemd that runs as process 1. The host far is a copy of the
# packaged unit in a network namespace.
set -eu
say() { echo "## $*"; }
trap 'st=$?; [ $st = 0 ] || { journalctl --no-pager -o short-monotonic | tail -80; tail -n 20 /run/app/*.err; }' EXIT
wait_for() { # COMMAND…
	n=600
	until "$@" >/dev/null 2>&1; do
		n=$((n - 1)); [ $n -gt 0 ] || { echo "not so: $*"; "$@"; return 1; }
		sleep 0.2
	done
}
near() { "$@"; }
far() { LATERAL_RUNTIME_DIR=/run/far ip netns exec far "$@"; }
version() { $1 lateral stats --json | sed -n 's/.*"version": *"\([^"]*\)".*/\1/p' | head -1; }
mkdir /run/app

start_hosts() {
	hostname near
	printf '127.0.0.1 localhost\n127.0.1.1 near\n' >/etc/hosts
	ip netns add far
	ip link add eth0 type veth peer name eth0 netns far
	ip addr add 10.0.0.1/24 dev eth0
	ip link set eth0 up
	ip -n far addr add 10.0.0.2/24 dev eth0
	ip -n far link set lo up
	ip -n far link set eth0 up
	dpkg -i /run/lateral_1.0.0_amd64.deb
	install -d -m 700 -o lateral /etc/far
	lateral invite >/etc/far/invitation
	chown lateral /etc/far/invitation
	chmod 600 /etc/far/invitation
	cp /lib/systemd/system/lateral.service /etc/systemd/system/far.service
	mkdir /etc/systemd/system/far.service.d
	cat >/etc/systemd/system/far.service.d/host.conf <<END
[Service]
NetworkNamespacePath=/run/netns/far
Environment=CONFIGURATION_DIRECTORY=/etc/far
EnvironmentFile=
ExecStart=
ExecStart=/usr/bin/lateral run --host far --runtime-dir /run/far --dir /var/lib/far --join @/etc/far/invitation
RuntimeDirectory=far
StateDirectory=far
END
	systemctl daemon-reload
	systemctl start far
	wait_for lateral mesh --nodes 2
}

start_application() { # HOST NAME COMMAND…
	host=$1 log=/run/app/$1-$2
	shift 2
	$host env NODE_PATH=/run/node_modules "$@" >"$log.out" 2>"$log.err" &
}
lines() { cat /run/app/*.out | grep "^$1" | cut -d' ' -f2 | sort; }
has_run() { [ "$(lines "ran $1" | wc -l)" -ge "$2" ]; }
# The id and the address of each connection that is older than a request of PHP.
connections() { for host in near far; do $host redis-cli client list | grep -v ' age=[01] ' | cut -d' ' -f1,2; done | sort -u; }
go_on() {
	for jobs in sidekiq-near sidekiq-far bullmq-near bullmq-far; do
		wait_for has_run $jobs $(($(lines "ran $jobs" | wc -l) + 100))
	done
}
all_done() { [ -z "$(lines accepted | comm -23 - /run/ran)" ] || { lines ran >/run/ran; false; }; }
all_reported() { [ "$(lines completed | wc -l)" = $((2 * $(lines 'accepted bullmq' | wc -l))) ]; }

upgrade_under_applications() {
	redis-cli config set maxmemory-policy noeviction # or both libraries warn
	tar -C /run -xf /run/node_modules.tar
	producers=
	for host in near far; do
		start_application $host sidekiq-worker ruby /run/sidekiq.rb $host work
		start_application $host bullmq-worker node /run/bullmq.js $host work
		start_application $host sidekiq ruby /run/sidekiq.rb $host produce; producers="$producers $!"
		start_application $host bullmq node /run/bullmq.js $host produce; producers="$producers $!"
		start_application $host php php /run/sessions.php $host 0; producers="$producers $!"
		start_application $host persistent-php php /run/sessions.php $host 1; producers="$producers $!"
	done
	go_on
	go_on
	connections >/run/before
	for unit in lateral far; do
		dpkg -i /run/lateral_1.1.0_amd64.deb >/dev/null
		systemctl restart $unit
		wait_for lateral mesh --nodes 2
		go_on
	done
	say "upgraded to $(version near) and $(version far), with $(connections | comm -23 /run/before - | wc -l) connections lost"
	touch /run/done /run/ran
	for pid in $producers; do wait "$pid"; done
	wait_for all_done
	wait_for all_reported
	cat /run/app/*.err
	say "$(cat /run/app/*.err | wc -l) errors, $(lines ran | uniq -d | wc -l) jobs repeated, $(lines accepted | comm -23 - /run/ran | wc -l) lost"
	say "figures: $(wc -l </run/before) connections, $(lines accepted | wc -l) jobs," \
		"$(cat /run/app/*php.out | awk '{ n += $2; if ($3 > s) s = $3 } END { print n " requests of PHP, of which the longest took " s " s" }')"
}

# through ADDRESS COUNT COMMAND prints how many of some connections answer after a command, and how many have been closed.
through() { php /run/through.php "$@" 2>&1; }
port=tcp://127.0.0.1:6379 socket=/run/lateral-clients/redis.sock
refuses() { redis-cli ping 2>&1 | grep -c 'Connection refused' || true; }
with_flags() { printf '%s\n' "$@" >/etc/lateral/flags; }

restarts_and_failures() {
	ulimit -n 6000
	say "many: $(through $port 5000 'systemctl restart lateral')"
	say "reloaded systemd: $(through $port 2 'systemctl daemon-reexec && systemctl try-restart lateral')"
	say "stopped: $(through $port 2 'systemctl stop lateral'), refuses $(refuses)"

	with_flags LATERAL_UNIXSOCKET=$socket LATERAL_PORT=6379
	systemctl reset-failed lateral
	systemctl start lateral
	say "unix socket: $(through unix://$socket 2 'systemctl restart lateral'), $(redis-cli -s $socket ping)"
	systemctl kill -s KILL lateral
	say "crashed: $(redis-cli ping), $(redis-cli -s $socket ping)"
	wait_for lateral mesh --nodes 2
	with_flags LATERAL_UNIXSOCKET=$socket LATERAL_UNIXSOCKETPERM=600 LATERAL_PORT=6380
	say "other port: $(through $port 2 'systemctl restart lateral'), refuses $(refuses), $(redis-cli -p 6380 ping)"
	systemctl stop lateral
	say "socket files after a stop: $(ls /run/lateral-clients | wc -l)"

	openssl req -x509 -newkey ed25519 -nodes -subj /CN=near -out /etc/lateral/cert.pem -keyout /etc/lateral/key.pem 2>/dev/null
	chown lateral /etc/lateral/*.pem
	with_flags 'LATERAL_FLAGS=--port 6379 --tls-port 6443 --tls-cert-file /etc/lateral/cert.pem --tls-key-file /etc/lateral/key.pem --tls-auth-clients no'
	systemctl reset-failed lateral
	systemctl start lateral
	say "TLS: $(through tls://127.0.0.1:6443 2 'systemctl restart lateral'), beside it $(through $port 2 'systemctl restart lateral')"

	for fault in 'echo LATERAL_FLAGS=--wrong >/etc/lateral/flags' 'chmod 0 /usr/bin/lateral'; do
		with_flags
		systemctl reset-failed lateral
		systemctl restart lateral
		say "failed start: $(through $port 2 "$fault; systemctl restart lateral 2>/dev/null"), refuses $(refuses), after ${fault%% *}"
	done
	chmod 755 /usr/bin/lateral

	systemctl reset-failed lateral
	systemctl start lateral.socket lateral
	say "behind its socket: $(through $port 2 'systemctl restart lateral')"
	systemctl stop lateral.socket lateral
	systemctl reset-failed lateral
	systemctl start lateral
	say "earlier program: $(through $port 2 'install /run/earlier /usr/bin/lateral && systemctl restart lateral'), $(redis-cli ping)"
	dpkg -i /run/lateral_1.1.0_amd64.deb >/dev/null
	say "and back: $(through $port 2 'systemctl restart lateral'), then $(through $port 2 'systemctl restart lateral')"
	mkdir /etc/lateral/web
	cp -p /etc/lateral/cluster.secret /etc/lateral/web
	sed 's,/etc/lateral/,&web/,' /etc/lateral/cache.ccf >/etc/lateral/web/cache.ccf
	echo jcs.auxiliary.LTCP.attributes.TcpServers=10.0.0.2:7462 >>/etc/lateral/web/cache.ccf
	say "left: $(through $port 2 'lateral leave >/dev/null 2>&1'), refuses $(refuses), $(systemctl is-active lateral || true)"

	systemctl enable --now lateral@web.socket
	systemctl start lateral@web
	wait_for lateral mesh --nodes 2
	say "instance: $(through $port 2 'systemctl restart lateral@web')"
	say "weights:" $(systemctl show --value -p CPUWeight lateral lateral@web "$(systemctl show --value -p Slice lateral@web)")
	lateral leave
	say "instance left: refuses $(refuses), $(systemctl is-active lateral@web || true), $(systemctl is-enabled lateral@web.socket || true)"
}

start_hosts
if [ -e /run/node_modules.tar ]; then upgrade_under_applications; else restarts_and_failures; fi
journalctl -u lateral -u far --no-pager -o short-monotonic >/out/journal
say end
