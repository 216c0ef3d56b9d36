// SPDX-License-Identifier: Apache-2.0

package ccf

import "lateral/internal/base/cache"

// A factory describes a JCS factory class. A line jcs.auxiliary.NAME names such a class to define
// an auxiliary.
type factory struct {
	class  string // the class name, relative to the generation's auxiliary package
	attrs  string // the name of its attributes class, relative to the same package
	gens   gen
	kind   cache.Kind
	scopes []scope
}

// jcsFactories lists the factories of JCS. JCS 4 renamed TCPLateralCacheAttributes to
// LateralTCPCacheAttributes, so the lateral factory has two entries.
var jcsFactories = []factory{
	{"lateral.socket.tcp.LateralTCPCacheFactory", "lateral.socket.tcp.TCPLateralCacheAttributes", g13to3, cache.Lateral, []scope{scopeLateral}},
	{"lateral.socket.tcp.LateralTCPCacheFactory", "lateral.socket.tcp.LateralTCPCacheAttributes", g4, cache.Lateral, []scope{scopeLateral}},
	{"disk.indexed.IndexedDiskCacheFactory", "disk.indexed.IndexedDiskCacheAttributes", gAll, cache.Disk, []scope{scopeDisk, scopeIndexed}},
	{"disk.block.BlockDiskCacheFactory", "disk.block.BlockDiskCacheAttributes", gAll, cache.Disk, []scope{scopeDisk, scopeBlock}},
	{"disk.jdbc.JDBCDiskCacheFactory", "disk.jdbc.JDBCDiskCacheAttributes", gAll, cache.Disk, []scope{scopeDisk, scopeJDBC}},
	{"disk.jdbc.mysql.MySQLDiskCacheFactory", "disk.jdbc.mysql.MySQLDiskCacheAttributes", gAll, cache.Disk, []scope{scopeDisk, scopeJDBC, scopeMySQL}},
	{"disk.jdbc.hsql.HSQLDiskCacheFactory", "disk.jdbc.JDBCDiskCacheAttributes", gAll, cache.Disk, []scope{scopeDisk, scopeJDBC}},
	{"disk.file.FileDiskCacheFactory", "disk.file.FileDiskCacheAttributes", g13, cache.Disk, []scope{scopeDisk, scopeFile}},
	{"remote.RemoteCacheFactory", "remote.RemoteCacheAttributes", gAll, cache.RemoteTier, []scope{scopeRemote}},
	{"remote.http.client.RemoteHttpCacheFactory", "remote.http.client.RemoteHttpCacheAttributes", gAll, cache.RemoteTier, []scope{scopeRemote, scopeHTTP}},
}

const (
	logReason  = "changes go through one bounded log, whatever the queue (LogBytes)"
	setReason  = "JCS sets it itself"
	httpReason = "LTCP never used it"
)

// lateralKeys are the keys of an endpoint: first from JCS's
// auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes and
// auxiliary.lateral.LateralCacheAttributes, then Lateral's own.
var lateralKeys = []*key{
	row(scopeLateral, g13to3, "TransmissionTypeName", tWord, "UDP", "Ignored: the transport is always TCP.").alias(g2to3, "TransmissionType").of("TCP", "UDP", "HTTP", "XMLRPC"),
	row(scopeLateral, gAll, "TcpServers", tServers, "",
		"Peers as host:port. With a Mode, the port is optional. One peer is enough to find the others.").shown("hostb:57462,hostc:57462").mustMeet(),
	row(scopeLateral, gAll, "TcpServer", tString, "", "A single peer.").unneeded("JCS fills it in itself from TcpServers"),
	row(scopeLateral, gAll, "TcpListenerPort", tPort, "0", "TCP port for peers. Each service on a host needs its own; 0 picks any free port. The built-in endpoint uses 7462."),
	row(scopeLateral, g3to4, "TcpListenerHost", tString, "", "Address to listen on. Empty means all addresses.").lateral().shown("10.0.0.1"),
	row(scopeLateral, gAll, "Receive", tBool, "true", "Accept connections from peers. With false, no listener is opened.").mustAgree(),
	row(scopeLateral, gAll, "AllowGet", tBool, "true", "Ask peers on a cache miss. JCS 1.3 to 3 also need PutOnlyMode=false."),
	row(scopeLateral, g13to3, "PutOnlyMode", tBool, "true", "Never ask peers on a cache miss."),
	row(scopeLateral, gAll, "AllowPut", tBool, "true", "Send values to peers."),
	row(scopeLateral, gAll, "IssueRemoveOnPut", tBool, "false", "Send peers a removal instead of the value of a put."),
	row(scopeLateral, gAll, "FilterRemoveByHashCode", tBool, "true", "Skip a removal from IssueRemoveOnPut if the stored value is equal."),
	row(scopeLateral, g13to3, "SocketTimeOut", tMillis, "1000", "Reply timeout in ms.").or(g4, "SocketTimeOut", tISO, "PT1S"),
	row(scopeLateral, g13to3, "OpenTimeOut", tMillis, "2000", "Connect timeout in ms.").or(g4, "OpenTimeOut", tISO, "PT2S"),
	row(scopeLateral, gAll, "ZombieQueueMaxSize", tInt, "1000", "Number of changes to queue for a JCS peer that is down."),
	row(scopeLateral, gAll, "UdpDiscoveryEnabled", tBool, "true", "Find peers by multicast. With TcpServers the default is false.").mustMeet(),
	row(scopeLateral, gAll, "UdpDiscoveryAddr", tAddr, "228.5.6.7", "Multicast group.").mustMeet(),
	row(scopeLateral, gAll, "UdpDiscoveryPort", tPort, "6789", "UDP port of the multicast group.").mustMeet(),
	row(scopeLateral, g4, "UdpDiscoveryInterface", tList, "", "Same as Interface.").lateral().shown("eth0"),
	row(scopeLateral, g3to4, "UdpTTL", tInt, "0", "Multicast TTL; 0 means 1.").lateral(),
	row(scopeLateral, gAll, "EventQueueType", tWord, "SINGLE", "SINGLE or POOLED.").of("SINGLE", "POOLED").unneeded(logReason),
	row(scopeLateral, gAll, "EventQueuePoolName", tString, "", "Thread pool of a POOLED queue.").unneeded(logReason),
	row(scopeLateral, g13to3, "HttpServer", tString, "", "Unused.").unneeded(httpReason),
	row(scopeLateral, g13to3, "HttpServers", tString, "", "Unused.").unneeded(httpReason),
	row(scopeLateral, g13to3, "HttpListenerPort", tInt, "8080", "Unused.").unneeded(httpReason),
	row(scopeLateral, g13to3, "UdpMulticastAddr", tString, "228.5.6.7", "Unused; the group is UdpDiscoveryAddr.").unneeded(httpReason),
	row(scopeLateral, g13to3, "UdpMulticastPort", tInt, "6789", "Unused; the port is UdpDiscoveryPort.").unneeded(httpReason),
	row(scopeLateral, gAll, "Name", tString, "", "Name of the auxiliary.").unneeded(setReason),
	row(scopeLateral, gAll, "CacheName", tString, "", "Name of the region.").unneeded(setReason),

	mine(scopeLateral, "ClusterName", tString, "", "Only nodes with the same name connect.").shown("groupware").mustMeet(),
	mine(scopeLateral, "Interface", tList, "", "Multicast interfaces. * means all; empty follows the routing table.").shown("eth0"),
	mine(scopeLateral, "AdvertiseHost", tString, "", "Address that peers connect to. Empty means the source address of the announcements.").shown("10.0.0.1").mustDiffer(),
	mine(scopeLateral, "DnsPeers", tList, "", "Peers as name:port or SRV records, resolved periodically.").shown("peers.example.org:57462").mustMeet(),
	mine(scopeLateral, "InvitedBy", tList, "", "Peers for the first connection, written by lateral join. This node's earlier data is moved to a backup directory.").
		shown("10.0.0.1:7462"),
	mine(scopeLateral, "FoundingHosts", tInt, "0", "Number of hosts, including witnesses, that must be connected before a new cluster with ordered regions starts."),
	mine(scopeLateral, "Standalone", tBool, "false", "The node has no peers, and opens no port for them.").mustMeet(),
	mine(scopeLateral, "Witness", tBool, "false", "This host only votes, and holds no data of the ordered and exact regions."),
	mine(scopeLateral, "Light", tBool, "false", "This host caches only the keys of ordered regions that its clients read. It does not vote, and keeps no keys on disk."),
	mine(scopeLateral, "Ephemeral", tBool, "false", "This host leaves the cluster when it stops, like a host without Persist."),
	mine(scopeLateral, "LogBytes", tSize, "64M", "Buffer for unsent changes; a peer that falls behind it is resynced.").least(64 << 10),
	mine(scopeLateral, "HeartbeatInterval", tTime, "1s", "Interval between heartbeats on a link.").least(10),
	mine(scopeLateral, "MaxClockSkew", tTime, "500ms", "Refuse a peer whose clock is ahead by more than this, because its writes would always win. Does not apply if both nodes have ordered regions; 0 disables the check.").least(0),
	mine(scopeLateral, "LinkTimeout", tTime, "5s", "Close a link after receiving nothing for this long.").least(20),
	mine(scopeLateral, "AnnounceInterval", tTime, "10s", "Interval between multicast announcements.").least(10),
	mine(scopeLateral, "MemberTimeout", tTime, "180s", "Drop a member from discovery after it has been unreachable for this long.").least(20),
	mine(scopeLateral, "ForgetAfter", tTime, "0s", "Forget a missing peer after this long, as lateral forget does; 0 means never. Not for ordered, exact or strict regions.").least(0),
	mine(scopeLateral, "ReconnectPorts", tString, "", "Range of TCP ports that are offered to Java nodes that do not reconnect. Open it in the firewall first. If empty, JCS 1.3 is offered none, and JCS 3 and 4 any free port.").shown("57600-57619"),
	mine(scopeLateral, "Bridge", tBool, "false", "Relay changes between JCS generations. Enable it on one node only."),
	mine(scopeLateral, "ListenOnly", tBool, "false", "Observe Java nodes; local writes are refused.").mustMeet(),
	mine(scopeLateral, "ClusterSecretFile", tString, "", "File from lateral keygen; authenticates and encrypts peer traffic. Empty means LATERAL_SECRET_FILE, else cluster.secret in this directory or in /etc/lateral.").shown("/etc/lateral/cluster.secret"),
	mine(scopeLateral, "ClusterSecret", tString, "", "The secret itself, as an alternative to ClusterSecretFile. Write ${VARIABLE}, because other users can read a cache.ccf.").hidden(),
	mine(scopeLateral, "CertFile", tString, "", "This node's certificate (PEM) for links; needs KeyFile and CAFile.").shown("/etc/lateral/node.pem"),
	mine(scopeLateral, "KeyFile", tString, "", "Private key for CertFile.").shown("/etc/lateral/node.key"),
	mine(scopeLateral, "CAFile", tString, "", "Certificate of a CA that signs only the certificates of members.").shown("/etc/lateral/ca.pem"),
	mine(scopeLateral, "AllowUnauthenticatedPeers", tBool, "false", "Link with nodes on other machines that have no secret, so that anyone can join."),
	mine(scopeLateral, "AllowUnauthenticatedJCS", tBool, "false", "Link with Java nodes, which cannot authenticate."),
	mine(scopeLateral, "AllowJCSFrom", tList, "", "Addresses or networks from which Java nodes are accepted; empty means any. With loopback only, list this node in their TcpServers.").shown("127.0.0.1,10.0.0.0/24"),
	mine(scopeLateral, "DrainTimeout", tTime, "5s", "How long a stopping node waits for a successor that makes no progress.").least(0),
}

const (
	otherDiskReason = "only indexed and block disk caches are supported, so its regions run without it"
	storeReason     = "the disk tier manages this itself"
	queueReason     = "each region's disk has one queue, bounded by MaxPurgatorySize"
)

// diskKeys are the keys of a disk tier: first from JCS's auxiliary.disk.AbstractDiskCacheAttributes
// and its subclasses, then Lateral's own.
var diskKeys = []*key{
	row(scopeDisk, gAll, "DiskPath", tString, "", "Directory of the disk tier, created if missing. Without it there is no disk tier.").shown("/var/cache/lateral"),
	row(scopeDisk, gAll, "MaxPurgatorySize", tInt, "5000", "Length of the write queue. When the queue is full, values are dropped and counted, but removals are kept."),
	row(scopeDisk, gAll, "AllowRemoveAll", tBool, "true", "removeAll empties the disk too.").unneeded("removeAll always does, so that removed elements are never served"),
	row(scopeDisk, g13to3, "ShutdownSpoolTimeLimit", tSeconds, "60", "Seconds allowed at shutdown for writing memory to disk.").or(g4, "ShutdownSpoolTimeLimit", tISO, "PT1M"),
	row(scopeDisk, gAll, "EventQueueType", tWord, "SINGLE", "SINGLE or POOLED.").of("SINGLE", "POOLED").unneeded(queueReason),
	row(scopeDisk, gAll, "EventQueuePoolName", tString, "", "Thread pool of a POOLED queue.").unneeded(queueReason),
	row(scopeDisk, g2to4, "DiskLimitTypeName", tWord, "COUNT", "Whether MaxKeySize is a COUNT or a SIZE in kB. Also spelled DiskLimitType.").alias(g2to4, "DiskLimitType").of("COUNT", "SIZE"),
	row(scopeDisk, gAll, "Name", tString, "", "Name of the auxiliary.").unneeded(setReason),
	row(scopeDisk, gAll, "CacheName", tString, "", "Name of the region.").unneeded(setReason),
	row(scopeIndexed, gAll, "MaxKeySize", tInt, "5000", "Maximum elements per region; the oldest are evicted first. -1, the default of the built-in tier, means no limit."),
	row(scopeIndexed, gAll, "OptimizeAtRemoveCount", tInt, "-1", "Compact the file after this many removals; -1 compacts it when half of it is free."),
	row(scopeIndexed, gAll, "OptimizeOnShutdown", tBool, "true", "Compact the file at shutdown if a quarter of it is free."),
	row(scopeIndexed, gAll, "ClearDiskOnStartup", tBool, "false", "Start empty. Block disks ignore this and the Optimize keys."),
	row(scopeIndexed, g13, "MaxRecycleBinSize", tInt, "5000", "Number of free slots to remember.").unneeded(storeReason),
	row(scopeBlock, gAll, "MaxKeySize", tInt, "5000", "Maximum elements per region, as for the indexed disk."),
	row(scopeBlock, g13to3, "BlockSizeBytes", tInt, "0", "Block size in bytes; 0 means 4096.").or(g4, "BlockSizeBytes", tInt, "4096").unneeded(storeReason),
	row(scopeBlock, g13to3, "KeyPersistenceIntervalSeconds", tSeconds, "300", "How often the keys are written.").or(g4, "KeyPersistenceInterval", tISO, "PT5M").unneeded(storeReason),
	mine(scopeDisk, "MaxDiskBytes", tSize, "1G", "Maximum bytes per region; the file may grow to three times that. 0 means no limit.").least(0),
	mine(scopeDisk, "Restore", tWord, "PROVEN", "When to reuse the files at startup: if no peer was connected at shutdown (PROVEN), ALWAYS or NEVER. Invalidated regions never reuse them.").of("PROVEN", "ALWAYS", "NEVER"),
}

// otherDiskKeys are the keys of the JCS disk caches that Lateral does not support.
var otherDiskKeys = markUnneeded(otherDiskReason,
	row(scopeFile, g13, "MaxNumberOfFiles", tInt, "-1", "Maximum elements on disk; -1 means no limit."),
	row(scopeFile, g13, "MaxRetriesOnDelete", tInt, "10", "Attempts to delete a file."),
	row(scopeFile, g13, "MaxRetriesOnTouch", tInt, "10", "Attempts to touch a file."),
	row(scopeFile, g13, "TouchOnGet", tBool, "false", "A get updates the file's modification time."),
	row(scopeJDBC, gAll, "UserName", tString, "", "Database user."),
	row(scopeJDBC, gAll, "Password", tString, "", "Password of the database user.").hidden(),
	row(scopeJDBC, gAll, "Url", tString, "", "JDBC address."),
	row(scopeJDBC, gAll, "Database", tString, "", "Appended to Url."),
	row(scopeJDBC, gAll, "DriverClassName", tClass, "", "JDBC driver."),
	row(scopeJDBC, gAll, "TableName", tString, "JCS_STORE", "Table."),
	row(scopeJDBC, gAll, "TestBeforeInsert", tBool, "true", "Check whether the row exists before an insert."),
	row(scopeJDBC, g13to2, "MaxActive", tInt, "10", "Connections.").or(g3to4, "MaxTotal", tInt, "10"),
	row(scopeJDBC, gAll, "UseDiskShrinker", tBool, "true", "Delete expired rows periodically."),
	row(scopeJDBC, gAll, "ShrinkerIntervalSeconds", tSeconds, "300", "Interval between deletions of expired rows."),
	row(scopeJDBC, gAll, "ConnectionPoolName", tString, "", "Shared connection pool."),
	row(scopeJDBC, g2to4, "JndiPath", tString, "", "Data source by JNDI."),
	row(scopeJDBC, g2to4, "JndiTTL", tLong, "0", "How long the JNDI lookup is cached."),
	row(scopeMySQL, gAll, "OptimizationSchedule", tString, "", "Times of day for OPTIMIZE TABLE, HH:MM:SS,HH:MM:SS."),
	row(scopeMySQL, gAll, "BalkDuringOptimization", tBool, "true", "Refuse requests during the optimization."),
)

const remoteReason = "Lateral's remote tier is a Valkey or Redis server (" + valkeyFactory + "), not the one of JCS: its regions run without it"

// valkeyFactory is the factory class that defines a remote tier. JCS does not know the class, so a
// JCS node with the same file runs its regions without the tier.
const valkeyFactory = "lateral.remote.ValkeyCacheFactory"

var valkeyTierFactory = factory{class: valkeyFactory, gens: gAll, kind: cache.RemoteTier, scopes: []scope{scopeValkey}}

// remoteKeys are the keys of JCS's auxiliary.remote.RemoteCacheAttributes and
// RemoteHttpCacheAttributes, which Lateral accepts but does not use.
var remoteKeys = markUnneeded(remoteReason,
	row(scopeRemote, g13, "RemoteHost", tString, "", "Host of the remote cache server."),
	row(scopeRemote, g13, "RemotePort", tPort, "0", "Port of the server's registry."),
	row(scopeRemote, gAll, "FailoverServers", tList, "", "Servers as host:port,host:port; the first is the primary."),
	row(scopeRemote, gAll, "RemoteServiceName", tString, "", "Name in the registry."),
	row(scopeRemote, gAll, "LocalPort", tPort, "0", "Port for callbacks; 0 picks any free port."),
	row(scopeRemote, gAll, "RemoteTypeName", tWord, "LOCAL", "LOCAL for a client, CLUSTER between servers.").alias(g2to4, "RemoteType").of("LOCAL", "CLUSTER"),
	row(scopeRemote, gAll, "RemoveUponRemotePut", tBool, "true", "Remove an element here when another node puts it."),
	row(scopeRemote, gAll, "GetOnly", tBool, "false", "Never write."),
	row(scopeRemote, g13to3, "GetTimeoutMillis", tMillis, "-1", "Timeout of a get; -1 means none.").or(g4, "GetTimeout", tISO, "-1"),
	row(scopeRemote, gAll, "ThreadPoolName", tString, "remote_cache_client", "Thread pool of gets."),
	row(scopeRemote, gAll, "Receive", tBool, "true", "Receive changes from other nodes."),
	row(scopeRemote, gAll, "LocalClusterConsistency", tBool, "false", "Pass changes of cluster servers to local clients."),
	row(scopeRemote, gAll, "ClusterServers", tList, "", "Other servers, host:port,host:port."),
	row(scopeRemote, g13to3, "RmiSocketFactoryTimeoutMillis", tMillis, "10000", "Socket timeout.").or(g4, "RmiSocketFactoryTimeout", tISO, "PT10S"),
	row(scopeRemote, gAll, "ZombieQueueMaxSize", tInt, "1000", "Number of changes to queue while the server is down."),
	row(scopeRemote, gAll, "EventQueueType", tWord, "SINGLE", "SINGLE or POOLED.").of("SINGLE", "POOLED"),
	row(scopeRemote, gAll, "EventQueuePoolName", tString, "", "Thread pool of a POOLED queue."),
	row(scopeHTTP, gAll, "Url", tString, "", "Address of the servlet."),
	row(scopeHTTP, gAll, "MaxConnectionsPerHost", tInt, "100", "Connections."),
	row(scopeHTTP, gAll, "SocketTimeoutMillis", tMillis, "3000", "Read timeout."),
	row(scopeHTTP, gAll, "ConnectionTimeoutMillis", tMillis, "5000", "Connect timeout."),
	row(scopeHTTP, gAll, "HttpVersion", tString, "1.1", "Version of HTTP."),
	row(scopeHTTP, gAll, "IncludeCacheNameAsParameter", tBool, "true", "Include the region in the URL."),
	row(scopeHTTP, gAll, "IncludeKeysAndPatternsAsParameter", tBool, "true", "Include the keys in the URL."),
	row(scopeHTTP, gAll, "IncludeRequestTypeasAsParameter", tBool, "true", "Include the request type in the URL."),
	row(scopeHTTP, gAll, "RemoteHttpClientClassName", tClass, "", "Client class."),
)

const serializerReason = "values of Java peers pass through Lateral as they are"

// serializerKeys are the keys of JCS's utils.serialization.EncryptingSerializer.
var serializerKeys = []*key{
	row(scopeSerializer, g3to4, "PreSharedKey", tString, "", "Key of the EncryptingSerializer, which requires one.").hidden(),
	row(scopeSerializer, g3to4, "AesCipherTransformation", tString, "AES/ECB/PKCS5Padding", "Cipher of the EncryptingSerializer. Prefer AES/GCM/NoPadding."),
}

func markUnneeded(reason string, list ...*key) []*key {
	for _, k := range list {
		k.unneededReason = reason
	}
	return list
}

// valkeyKeys are the keys of a remote tier: first the applicable keys of JCS's
// auxiliary.remote.RemoteCacheAttributes, then Lateral's own.
var valkeyKeys = []*key{
	row(scopeValkey, gAll, "FailoverServers", tList, "", "Servers in failover order, Cluster nodes or Sentinels, as host:port. A shared cache needs jcs.auxiliary.VC="+valkeyFactory+".").shown("127.0.0.1:6379"),
	row(scopeValkey, gAll, "GetOnly", tBool, "false", "Never write."),
	row(scopeValkey, g13to3, "GetTimeoutMillis", tMillis, "1000", "Timeout of a get.").or(g4, "GetTimeout", tISO, "PT1S"),
	row(scopeValkey, gAll, "ZombieQueueMaxSize", tInt, "50000", "Length of each region's write queue, like MaxPurgatorySize."),
	mine(scopeValkey, "MasterName", tString, "", "Sentinel master name.").shown("mymaster"),
	mine(scopeValkey, "WriteThrough", tBool, "false", "A write waits until the server has stored it."),
	mine(scopeValkey, "Backing", tBool, "false", "The server holds all keys of the ordered regions, and serves only this cluster. Implies WriteThrough. It is the default for VC without a class."),
	mine(scopeValkey, "UserName", tString, "", "ACL user.").shown("lateral"),
	mine(scopeValkey, "PasswordFile", tString, "", "Private file with the password in its first line, read for each new connection.").shown("/etc/lateral/valkey.password"),
	mine(scopeValkey, "SentinelPasswordFile", tString, "", "Private file with the password of the Sentinels.").shown("/etc/lateral/sentinel.password"),
	mine(scopeValkey, "UseTLS", tBool, "false", "Connect with TLS. Implied by CAFile or CertFile."),
	mine(scopeValkey, "CAFile", tString, "", "The server's CA certificate (PEM). Empty uses the system's CAs.").shown("/etc/lateral/valkey-ca.pem"),
	mine(scopeValkey, "CertFile", tString, "", "Client certificate.").shown("/etc/lateral/valkey.pem"),
	mine(scopeValkey, "KeyFile", tString, "", "Private key for CertFile.").shown("/etc/lateral/valkey.key"),
	mine(scopeValkey, "Database", tInt, "0", "Database number. Prefer KeyPrefix, because invalidation messages do not distinguish databases."),
	mine(scopeValkey, "KeyPrefix", tString, "lateral", "Prefix of the keys on the server. Nodes with the same prefix share elements."),
	mine(scopeValkey, "MaxValueBytes", tSize, "8M", "Largest value that is written to the server.").least(0),
	mine(scopeValkey, "MaxQueuedBytes", tSize, "64M", "Size of each region's write queue.").least(64 << 10),
	mine(scopeValkey, "HeartbeatInterval", tTime, "1s", "Interval between pings.").least(10),
	mine(scopeValkey, "LinkTimeout", tTime, "5s", "Treat the server as down after receiving nothing for this long.").least(20),
	mine(scopeValkey, "DrainTimeout", tTime, "5s", "Time allowed at shutdown for queued writes.").least(0),
}
