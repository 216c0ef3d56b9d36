// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

// A mode lists the requests to compare with Valkey on the Sentinel or Cluster port, and the expected
// differences.
type mode struct {
	requests    string            // sent to both servers, on one connection
	refused     map[string]string // requests that only Valkey accepts, by the reason
	differences []difference
}

// A difference is a deliberate deviation from Valkey. Its pattern matches "REQUEST: only SERVER has FACT".
type difference struct{ pattern, reason string }

var reportsRedis = difference{`^hello.*has .(modules|server)|^info.*Lateral has .redis_mode=sentinel|^cluster shards: only Valkey has ..id|Valkey has .cluster_(voting_)?nodes_`,
	"Lateral answers as Redis 7.4, without Valkey's new names and fields"}

// noElection is the shared reason for several differences from Valkey. Only one of them has to occur,
// because they depend on which Valkey Sentinel leads the failover.
const noElection = "Lateral's Sentinels elect no leader, and neither poll nor reconfigure the hosts; each reports the whole failover"

var sentinelMode = mode{
	requests: `ping, ping text, hello, hello 4, auth default word, auth word, role, info, info sentinel, info server, get key, select 0,
		acl whoami, acl users, acl help, command, command count, command list, command info ping, command docs, command help,
		client getname, client setname app, client getname, client id, client info, client list, client help, client reply on,
		client setinfo lib-name x, client setinfo lib-ver 1, client setinfo other x, client capa redirect, client no-evict on, client no-touch on,
		client getredir, client trackinginfo, client tracking on optin, client caching yes, client getredir, client tracking off,
		sentinel, sentinel master, sentinel other, sentinel help, sentinel myid, sentinel pending-scripts, sentinel config get *,
		sentinel masters, sentinel primaries, sentinel master mymaster, sentinel primary mymaster, sentinel ckquorum mymaster,
		sentinel get-master-addr-by-name mymaster, sentinel get-primary-addr-by-name mymaster, sentinel get-master-addr-by-name other,
		sentinel replicas mymaster, sentinel slaves mymaster, sentinel sentinels mymaster, publish channel text,
		subscribe a b c d e f g h i j k l m, psubscribe x*, ping, role, unsubscribe a b c d e f g h i j k l m, punsubscribe, unsubscribe, quit`,
	refused: map[string]string{
		"the port has no password, so it changes nothing": `shutdown, client kill id 1, client pause 1, client unpause, client unblock 1,
			sentinel failover mymaster, sentinel monitor x 127.0.0.1 1 1, sentinel remove mymaster, sentinel reset *,
			sentinel set mymaster quorum 1, sentinel config set loglevel debug, sentinel flushconfig, sentinel debug, sentinel simulate-failure help`,
		"the hosts neither poll each other nor vote through this port": `sentinel info-cache, sentinel is-master-down-by-addr 127.0.0.1 1 0 *,
			sentinel is-primary-down-by-addr 127.0.0.1 1 0 *`,
		"the port has no users": `acl cat, acl deluser x, acl dryrun default ping, acl genpass, acl getuser default, acl list, acl load, acl log,
			acl save, acl setuser x`,
		"the port has no keys": `command getkeys ping, command getkeysandflags ping`,
	},
	differences: []difference{
		reportsRedis,
		{`^(quit|client capa redirect|client no-touch on):`, "these harmless commands are accepted, although Valkey's Sentinel lacks them"},
		{`^info: only Valkey has .cluster_connections`, "there is no cluster bus"},
		{`^sentinel (replicas|slaves) .*(Valkey has .*(link-status=ok|master-host.\?)|Lateral has .*(link-status=err|master-host.ADDRESS|runid.ID))`,
			"Valkey describes a failed replica by its last INFO, or not at all; Lateral knows its present state"},
		{`^events: only Valkey has .(reboot|new-epoch|vote-for-leader|try-failover|elected-leader|failover-(state|abort)|selected-slave|promoted-slave|config-update-from|role-change|convert-to-slave|odown master mymaster ADDRESS$)`,
			noElection},
		{`^sentinel sentinels .*voted-leader\$.`, noElection},
		{`^events: only Lateral has \+(odown|failover-end) master mymaster`, noElection},
		{`^auth word:`, "any password is accepted, so that clients keep their Sentinel password"},
		{`^sentinel get-master-addr-by-name other:|^events: only Lateral .* other `, "any master name is accepted"},
		{`^sentinel slaves mymaster: .*flags=slave(,disconnected)?$`, "the flag keeps the reads of Redisson and Predis local"},
		{`^sentinel config get`, "there is no sentinel.conf"},
		{`^events: only Lateral has (failover-end|-sdown master)`, "Lettuce and node-redis need these events to ask for the master again"},
	},
}

var clusterMode = mode{
	requests: `ping, role, info server, info cluster, config get cluster-enabled, readonly, readwrite, asking, select 0, select 1, select 0, mget a b,
		cluster, cluster other, cluster help, cluster info, cluster myid, cluster myshardid, cluster keyslot key, cluster links,
		cluster slots, cluster shards, cluster nodes, cluster replicas MYID, cluster slaves MYID, cluster replicas other,
		cluster count-failure-reports MYID, cluster count-failure-reports other,
		pubsub numsub a, pubsub shardnumsub a, pubsub numpat, pubsub channels, pubsub shardchannels, publish a text, client list`,
	refused: map[string]string{
		"hosts are managed with the command lateral": `cluster meet 127.0.0.1 1, cluster forget x, cluster replicate x, cluster failover, cluster reset,
			cluster bumpepoch, cluster set-config-epoch 1, cluster saveconfig`,
		"keys are not stored by slot, and slots never move": `cluster addslots 1, cluster addslotsrange 1 2, cluster delslots 1, cluster delslotsrange 1 2,
			cluster flushslots, cluster flushslot 1, cluster setslot 1 stable, cluster countkeysinslot 1, cluster getkeysinslot 1 1,
			cluster slot-stats slotsrange 1 2, cluster migrateslots, cluster getslotmigrations, cluster cancelslotmigrations, cluster syncslots`,
	},
	differences: []difference{
		reportsRedis,
		{`^(select 1|mget a b):`, "every host accepts every key and database"},
		{`^role:|^hello.*role=`, "every host accepts writes, and so calls itself a master"},
		{`^cluster links:|^cluster info: only Valkey has .cluster_stats_`, "there is no cluster bus"},
		{`^client list: only Valkey has .client$`, "the master lists the clients of all hosts, so a replica lists none"},
	},
}
