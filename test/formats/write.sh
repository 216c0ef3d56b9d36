#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
#
# write.sh RELEASE PROGRAM runs a release's program in the scenarios below, and saves the files that
# it leaves behind as testdata/RELEASE.zip. It needs root, iproute2, zip, redis-server, redis-cli and
# PostgreSQL. All processes run in private namespaces, and end with the script.
#
# With "raft" as a third argument, it runs the scenarios of Raft groups instead, and saves
# testdata/RELEASE-raft.zip. The last release that has Raft groups is 5c49f551.
set -euo pipefail

if [ $$ != 1 ]; then exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@"; fi
release=$1 program=$(realpath "$2") archive=$(realpath "$(dirname "$0")")/testdata/$1${3:+-$3}.zip
[ ! -e "$archive" ] || { echo "$archive exists, and the files of a release never change" >&2; exit 1; }

# since COMMIT succeeds unless the release is older than COMMIT.
since() { [[ " 282077b 513e499 c582e3b 7ef80dee 173fc03f 86bf055d ac8f50ed a7161a0a 5c49f551 e2c1e59c " != *" $release "*"$1 "* ]]; }

# Host hN has the address 198.51.100.N and the directory /mnt/hN. Host h9 runs the other servers.
mount -t tmpfs none /run
mount -t tmpfs none /mnt
ip link add switch up type bridge mcast_snooping 0
for n in 1 2 3 4 9; do
  ip netns add h$n
  ip link add port$n up master switch type veth peer eth0 netns h$n
  ip -n h$n -batch - <<<"link set lo up
    link set eth0 up
    address add 198.51.100.$n/24 dev eth0
    route add 224.0.0.0/4 dev eth0"
done
declare -A pids

lateral() {
  ip netns exec "$1" env -i HOME=/mnt/$1 STATE_DIRECTORY=/mnt/$1/state CONFIGURATION_DIRECTORY=/mnt/$1/etc \
    LATERAL_RUNTIME_DIR=/run/$1 "$program" "${@:2}" </dev/null
}

await() {
  for _ in $(seq 150); do "$@" >/run/awaited 2>&1 && return; sleep 0.3; done
  tail -n 20 /run/awaited /run/*.log >&2
  echo "gave up waiting for: $*" >&2
  exit 1
}

start() {
  for host; do
    ip netns exec $host env -i HOME=/mnt/$host STATE_DIRECTORY=/mnt/$host/state LATERAL_RUNTIME_DIR=/run/$host \
      "$program" run --service lateral --host $host --config /mnt/$host/cache.ccf --resp /run/$host.resp >/run/$host.log 2>&1 &
    pids[$host]=$!
    await grep -q msg=started /run/$host.log
  done
}

boot() {
  start "$@"
  for host; do await lateral $host ready; done
}

stop() { for host; do kill ${pids[$host]}; wait ${pids[$host]}; done; }

# crash freezes all hosts before it kills them, so that none reacts to the end of another.
crash() {
  for host; do kill -STOP ${pids[$host]}; done
  for host; do kill -KILL ${pids[$host]}; wait ${pids[$host]} 2>/dev/null || true; done
}

# send HOST DB runs the commands on standard input, and fails if one of them does.
send() { ! redis-cli --no-raw -s /run/$1.resp -n $2 2>&1 | grep -E '^\(error\)|^Error|^Could not|^Invalid'; }

begin() {
  rm -rf /mnt/h?
  mkdir /mnt/h{1,2,3,4,9}
}

# save SCENARIO adds the hosts' directories to the archive.
save() {
  mkdir -p /mnt/saved/$1
  cp -a /mnt/h? /mnt/saved/$1
}

# The first values of the keys. A snapshot holds them, if the region has one. The argument "groups"
# adds consumer groups, which only databases and exact regions have here.
create() {
  cat <<'END'
SET string old
SET binary "\x00\xff\r\n"
SET empty ""
INCRBY counter 40
SET deleted v
SET timed v
SET untimed v EX 9000
LATERAL.SET java int 41
HSET hash a 1 b 2
END
  echo SET long "$(printf '0123456789%.0s' $(seq 7000))"
  echo HSET wide $(seq -f 'f%g v' 100)
  since 513e499 || return 0
  cat <<'END'
SADD set a b
ZADD sorted 2.5 a 3 b -1 c
RPUSH list a b c
XADD stream 1-1 f a
XADD stream 2-1 f b
END
  since c582e3b || return 0
  cat <<'END'
HSET fields plain 1 timed 2
HPEXPIREAT fields 4000000000000 FIELDS 1 timed
END
  [ "${1-}" = groups ] || return 0
  cat <<'END'
XADD jobs 1 f a
XADD jobs 2 f b
XGROUP CREATE jobs g 0
XREADGROUP GROUP g ann STREAMS jobs >
END
}

# The changes of the keys, which the log holds.
change() {
  cat <<'END'
APPEND string er
INCRBY counter 2
SET new v
DEL deleted
EXPIREAT timed 4102444800
PERSIST untimed
HDEL hash a
HSET hash c 3
HDEL wide f1
END
  since 513e499 || return 0
  cat <<'END'
SADD set c
SREM set a
ZADD sorted 1 b
LPOP list
RPUSH list d
XDEL stream 1-1
XADD stream 3-1 f c
END
  since c582e3b || return 0
  echo HPEXPIREAT fields 4100000000000 FIELDS 1 plain
  [ "${1-}" = groups ] || return 0
  echo XACK jobs g 1
  since 5c49f551 || return 0
  echo XADD released 1 f a
  echo XGROUP CREATE released g 0
  echo XREADGROUP GROUP g ann STREAMS released '>'
  echo XNACK released g FAIL IDS 1 1
}

snapshots() { find /mnt/$1/state/lateral.data -maxdepth 1 -name '*.snapshot'; }
has_new_snapshot() { [ "$(snapshots $1)" != "$2" ]; }

# snapshot HOST DB makes a host write a snapshot, by removing a large value.
snapshot() {
  local before=$(snapshots $1)
  head -c 4000000 /dev/zero | redis-cli -s /run/$1.resp -n $2 -x SET ballast >/dev/null
  send $1 $2 <<<'DEL ballast'
  await has_new_snapshot $1 "$before"
}

endpoint='jcs.default=
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerPort=7462
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=true'
# These lines keep a busy machine from looking like a partition or a wrong clock.
patient='jcs.auxiliary.LTCP.attributes.LinkTimeout=20s
jcs.auxiliary.LTCP.attributes.MaxClockSkew=0'

# region NAME DB AUXILIARIES SETTING... prints the ccf lines of a region.
region() {
  echo "jcs.region.$1=$3"
  echo "jcs.region.$1.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes"
  echo "jcs.region.$1.elementattributes=org.apache.jcs.engine.ElementAttributes"
  for setting in MaxObjects=1000 RespMap=$2 "${@:4}"; do echo "jcs.region.$1.cacheattributes.$setting"; done
}

# One node with disk tiers and persistent regions, stopped cleanly.
single() {
  begin
  local last=2
  {
    echo "$endpoint"
    echo jcs.auxiliary.DC=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheFactory
    echo jcs.auxiliary.DC.attributes=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheAttributes
    echo jcs.auxiliary.DC.attributes.DiskPath=/mnt/h1/disk
    region Swapped 0 DC
    region Spilled 1 DC MaxObjects=4
    region Logged 2 DC,LTCP DiskUsagePatternName=UPDATE
    if since c582e3b; then
      last=4
      region Local 3 '' Persist=true
      region Replicated 4 LTCP Persist=true
    fi
  } >/mnt/h1/cache.ccf
  boot h1
  for db in $(seq 0 $last); do create | send h1 $db; done
  if since c582e3b; then snapshot h1 3; fi
  for db in $(seq 0 $last); do
    change | send h1 $db
    # The key is a Java list that refers to the string "7" twice.
    send h1 $db <<<'SET java:java.util.ArrayList:rO0ABXNyABNqYXZhLnV0aWwuQXJyYXlMaXN0eIHSHZnHYZ0DAAFJAARzaXpleHAAAAACdwQAAAACdAABN3EAfgACeA object'
  done
  for name in Swapped Spilled Logged $(since c582e3b && echo Local Replicated); do lateral h1 put $name tagged v --tag t; done
  stop h1
  save single
}

# Two hosts with an exact and a replicated region crash. One of them restarts, and crashes again.
mesh() {
  begin
  local persist=$(since c582e3b && echo Persist=true)
  for host in h1 h2; do
    { echo "$endpoint"; echo "$patient"; echo jcs.auxiliary.LTCP.attributes.AllowUnauthenticatedPeers=true; region Exact 0 LTCP Mode=exact $persist; region Replicated 1 LTCP $persist; } >/mnt/$host/cache.ccf
  done
  boot h1 h2
  if since e2c1e59c; then
    await lateral h1 mesh --nodes 2
  else
    await grep -q h2 /mnt/h1/state/lateral.members
    await grep -q h1 /mnt/h2/state/lateral.members
  fi
  { create groups; change groups; } | send h1 0
  { create; change; } | send h1 1
  sleep 3
  crash h1 h2
  start h1
  sleep 2
  crash h1
  save mesh
}

# enter HOST COMMAND... runs invite or join.
enter() {
  lateral "$@" --config /mnt/$1/cache.ccf
  echo "$patient" >>/mnt/$1/cache.ccf
}

# invite [CCF_LINES] starts h1 as the primary, and h2 as its replica.
invite() {
  invitation=$(enter h1 invite | grep -o 'lateral://[^ ]*')
  echo "${1-}" >>/mnt/h1/cache.ccf
  boot h1
  enter h2 join $invitation >/dev/null
  echo "${1-}" >>/mnt/h2/cache.ccf
  boot h2
  await lateral h1 mesh --nodes 2
}

# The default cluster with everything that it stores. Its end is "crashed" or "stopped".
cluster() {
  begin
  invite
  local others=()
  if since 7ef80dee; then others+=(h3); enter h3 join $invitation --witness >/dev/null; boot h3; fi
  if since 173fc03f; then others+=(h4); enter h4 join $invitation --light >/dev/null; boot h4; fi
  await lateral h1 mesh --nodes $((2 + ${#others[@]}))
  for db in 0 1; do create groups | send h2 $db; done
  if since 7ef80dee; then
    printf '%s\n' 'CONFIG SET maxmemory-policy volatile-ttl' 'ACL SETUSER shop on >shop-password ~string +get' | send h1 0
    lateral h1 backup >/dev/null
  fi
  if since a7161a0a; then send h1 0 <<<"FUNCTION LOAD \"#!lua name=app\\nredis.register_function('answer', function() return 42 end)\""; fi
  if since 173fc03f; then
    # Only h2 gets the new secret into its configuration. The other hosts have it in their state directories.
    lateral h1 rotate
    lateral h9 join "$(lateral h1 invite --config /mnt/h1/cache.ccf | grep -o 'lateral://[^ ]*')" --config /mnt/h9/cache.ccf
    mv /mnt/h9/cluster.secret /mnt/h2
    rm /mnt/h9/cache.ccf
    await lateral h1 mesh --nodes 4
  fi
  snapshot h1 0
  sleep 1
  if since 7ef80dee; then printf '%s\n' 'SET flushed v' FLUSHDB | send h2 2; fi
  sleep 2
  if [ $1 = stopped ]; then stop h2; fi # h1 keeps the writes that h2 misses
  for db in 0 1; do change groups | send h1 $db; done
  if [ $1 = stopped ]; then
    stop h1 "${others[@]}"
  else
    since 173fc03f || sleep 2 # later releases have the last writes in their tail files
    crash h1 h2 "${others[@]}"
  fi
  save $1
}

valkey() { ip netns exec h9 redis-cli "$@"; }
answers() { [ "$(redis-cli -s /run/$1.resp "${@:3}")" = "$2" ]; }

# Two hosts crash while their backing tier refuses writes. Most keys are only in the tier.
tier() {
  begin
  ip netns exec h9 redis-server --protected-mode no --save '' --dir /run >/run/valkey.log &
  await valkey ping
  if since 173fc03f; then
    invite jcs.default.cacheattributes.MaxObjects=8
    lateral h1 tier on 198.51.100.9:6379 >/dev/null
  else
    invite jcs.auxiliary.VC.attributes.FailoverServers=198.51.100.9:6379
  fi
  local crowd_out="for i = 1, 30 do redis.call('SET', 'filler' .. i, i) end"
  { create groups; change groups; echo RPUSH pending a; echo MSET gone 1 renewed 1; echo "EVAL \"$crowd_out\" 0"; } | send h1 0
  sleep 3
  valkey config set min-replicas-to-write 1 >/dev/null
  redis-cli -s /run/h1.resp EVAL "redis.call('RPUSH', 'pending', 'b') redis.call('DEL', 'gone')
    redis.call('EXPIREAT', 'renewed', 4102444800) redis.call('SET', 'unsent', 'v') $crowd_out" 0 >/dev/null 2>&1 &
  await answers h1 v GET unsent
  sleep 1
  crash h1 h2
  # Each line is a hash's name, a field and its value, in hexadecimal.
  valkey eval "local function hex(s) return (s:gsub('.', function(c) return ('%02x'):format(c:byte()) end)) end
    local lines = {}
    for _, name in ipairs(redis.call('KEYS', '*')) do
      local all = redis.call('HGETALL', name)
      for i = 1, #all, 2 do lines[#lines + 1] = hex(name) .. ' ' .. hex(all[i]) .. ' ' .. hex(all[i + 1]) end
    end
    return lines" 0 >/mnt/h9/hashes
  valkey shutdown nosave
  save tier
}

postgres() { ip netns exec h9 setpriv --reuid postgres --regid postgres --clear-groups env -C / /usr/lib/postgresql/*/bin/"$1" "${@:2}"; }

# Two hosts with a SQL witness crash.
sql() {
  begin
  install -d -o postgres /run/postgresql
  postgres initdb --no-sync --auth trust /run/postgresql/data >/dev/null
  echo 'host all all 198.51.100.0/24 trust' >>/run/postgresql/data/pg_hba.conf
  postgres pg_ctl start -D /run/postgresql/data -o '-h 198.51.100.9' >/run/postgres.log
  invite
  await lateral h1 config set sql-witness postgres://postgres:sql-password@198.51.100.9/postgres
  { create groups; change groups; } | send h1 0
  await lateral h1 status
  sleep 2
  crash h1 h2
  postgres psql -At -c 'SELECT name, value FROM lateral_witness' >/mnt/h9/lateral_witness
  save sql
}

# crowd_out HOST DB writes 30 keys, which push all others out of a memory of up to 20 keys.
crowd_out() { seq 30 | sed 's/.*/SET filler& &/' | send $1 $2; }

# spool HOST leaves most keys of three databases only in the disk tiers. Database 0 is complete.
spool() {
  { create groups; change groups; } | send $1 0
  { create groups; echo RPUSH original a b; echo SET former v; echo SET gone v; echo SET brief v EX 50; } | send $1 1
  send $1 2 <<<'SET flushed v'
  for db in 0 1 2; do crowd_out $1 $db; done
}

# change_spooled HOST changes, copies and removes keys that spool has left on disk.
change_spooled() {
  { change groups; echo COPY original copy; echo RENAME former renamed; echo DEL gone; } | send $1 1
  crowd_out $1 1
  send $1 2 <<<FLUSHDB
}

# disk_single NAME END CCF_LINE...: the databases of one host have a disk tier. END is stop or crash.
disk_single() {
  begin
  printf '%s\n' "${@:3}" >/mnt/h1/cache.ccf
  boot h1
  spool h1
  if [ -e /mnt/h1/state/lateral.data ]; then snapshot h1 0; fi
  change_spooled h1
  sleep 2
  $2 h1
  save $1
}

# disk_cluster NAME END: the databases of two hosts with a witness have disk tiers, which differ.
disk_cluster() {
  begin
  invitation=$(enter h1 invite | grep -o 'lateral://[^ ]*')
  for host in h1 h2 h3; do
    [ $host = h1 ] || enter $host join $invitation $([ $host = h2 ] || echo --witness) >/dev/null
    echo jcs.auxiliary.DC.attributes.DiskPath=/mnt/$host/disk >>/mnt/$host/cache.ccf
    echo jcs.default.cacheattributes.MaxObjects=$([ $host = h1 ] && echo 8 || echo 20) >>/mnt/$host/cache.ccf
    boot $host
  done
  await lateral h1 mesh --nodes 3
  spool h2
  snapshot h1 0
  sleep 3
  cp -a /mnt/h1/disk /run/$1.disk
  change_spooled h2
  sleep 2
  $2 h2 h1 h3
  # A crash loses the tier's write queue. The earlier copy stands for a queue with all later changes.
  if [ $2 = crash ]; then cp -a /run/$1.disk/. /mnt/h1/disk; fi
  save $1
}

# Databases had disk tiers up to e2c1e59c. With the manual's line alone, they were local regions.
disk_tiers() {
  local line=jcs.auxiliary.DC.attributes.DiskPath=/mnt/h1/disk
  disk_single disk-only stop $line
  disk_single disk-local-stopped stop DiskPath=/mnt/h1/disk Mode=local MaxObjects=8 Persist=true
  disk_single disk-local-crashed crash DiskPath=/mnt/h1/disk Mode=local MaxObjects=8 Persist=true
  disk_single disk-listed crash $line jcs.auxiliary.LTCP.attributes.Standalone=true \
    jcs.default=DC,LTCP jcs.default.cacheattributes.{Mode=ordered,Persist=true,MaxObjects=8} \
    jcs.region.Orders=DC,LTCP jcs.region.Orders.cacheattributes.RespMap=1
  disk_cluster disk-cluster-stopped stop
  disk_cluster disk-cluster-crashed crash
}

has_compacted() { [ ! -e /mnt/$1/state/lateral.data/exact/Exact/$2 ]; }
has_voters() { [ "$(lateral h1 mesh | grep -oE '(leader|voter) h./lateral' | wc -l)" = 3 ]; }
leader() { lateral h2 mesh | grep -oP 'leader \Kh\d'; }

# group [SETTING] starts an exact region on three hosts, with a setting for h3. The first values of
# the keys are in a snapshot on h1 and h2.
group() {
  begin
  for host in h1 h2 h3; do
    { echo "$endpoint"; echo "$patient"; echo jcs.auxiliary.LTCP.attributes.AllowUnauthenticatedPeers=true
      region Exact 0 LTCP Mode=exact Persist=true $([ $host != h3 ] || echo ${1-}); } >/mnt/$host/cache.ccf
  done
  boot h1 h2 h3
  await has_voters
  create groups | send h1 0
  local first=$(basename /mnt/h1/state/lateral.data/exact/Exact/*.snap)
  head -c 5000000 /dev/zero | redis-cli -s /run/h1.resp -x SET ballast >/dev/null
  send h1 0 <<<'DEL ballast'
  await has_compacted h1 $first
  sleep 1
}

# finish HOST changes the keys, and takes a lock for a day. It records a token that is larger than
# the token of every remaining key.
finish() {
  await answers $1 OK SET gone v
  { change groups; echo SET lock owner NX EX 86400; echo SET gone v; } | send $1 0
  redis-cli -s /run/$1.resp LATERAL.FENCE gone v >/mnt/h9/token
  send $1 0 <<<'DEL gone'
}

# In each scenario, the last changes are missing on at least one host.
raft() {
  group
  stop h1
  await answers h2 OK SET gone v
  stop h2
  finish h3
  stop h3
  save stopped-in-turn

  group
  crash h1
  finish h2
  crash h2 h3
  save lagging

  group Witness=true
  crash h2
  finish h1
  crash h1 h3
  save witness

  group
  crash h1 h2
  await lateral h3 recover Exact --force --yes
  finish h3
  crash h3
  save recovered

  # The leader h1 is partitioned, and logs a write that is never committed. Then its log is overwritten.
  group
  until [ "$(leader)" = h1 ]; do
    local host=$(leader)
    crash $host
    sleep 1
    boot $host
    await has_voters
  done
  ip link set port1 down
  redis-cli -s /run/h1.resp SET uncommitted v >/dev/null || true
  grep -q uncommitted /mnt/h1/state/lateral.data/exact/Exact/*.log
  finish h2
  crash h1 h2 h3
  ip link set port1 up
  save uncommitted
  boot h1 h2 h3
  await has_voters
  crash h2
  await answers h1 OK SET gone v
  send h1 0 <<<'DEL gone'
  crash h1 h3
  save overwritten
}

if [ "${3-}" = raft ]; then
  raft
else
  single
  if since 513e499; then mesh; fi
  if since c582e3b; then cluster crashed; cluster stopped; fi
  if since 7ef80dee; then tier; fi
  if since a7161a0a; then sql; fi
  if [ $release = e2c1e59c ]; then disk_tiers; fi
fi
cd /mnt/saved
find . -type f | sort | zip -q9 "$archive" -@
