// SPDX-License-Identifier: Apache-2.0

package ccf

import "lateral/internal/base/coherence"

// topKeys documents the top-level keys, which declare regions, auxiliaries and their classes.
// classifyKey recognizes them in a file.
var topKeys = []*key{
	row(scopeTop, gAll, "jcs.default", tList, "",
		"Auxiliaries of undeclared regions. Empty or missing means memory only.").shown("LTCP"),
	row(scopeTop, gAll, "jcs.default.cacheattributes", tClass, "",
		"Class of the region attributes; optional.").shown("org.apache.jcs.engine.CompositeCacheAttributes"),
	row(scopeTop, gAll, "jcs.default.elementattributes", tClass, "", "Class of the element attributes; optional.").shown("org.apache.jcs.engine.ElementAttributes"),
	row(scopeTop, gAll, "jcs.region.NAME", tList, "",
		"Declares a region and lists its auxiliaries in lookup order. Empty means memory only.").shown("LTCP"),
	row(scopeTop, gAll, "jcs.region.NAME.cacheattributes", tClass, "",
		"With this class line, a region of JCS 1.3 to 3 does not inherit from jcs.default.").shown("org.apache.jcs.engine.CompositeCacheAttributes"),
	row(scopeTop, gAll, "jcs.region.NAME.elementattributes", tClass, "", "With this class line, a region of JCS 1.3 to 3 does not inherit the element attributes from jcs.default.").shown("org.apache.jcs.engine.ElementAttributes"),
	row(scopeTop, gAll, "jcs.system.NAME", tList, "", "Like jcs.region.NAME, but created first (legacy)."),
	row(scopeTop, gAll, "jcs.auxiliary.NAME", tClass, "", "Defines an auxiliary by its factory class.").shown("org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory"),
	row(scopeTop, gAll, "jcs.auxiliary.NAME.attributes", tClass, "", "Class of the auxiliary's attributes; required by JCS 1.3 to 3.").shown("org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes"),
	row(scopeTop, gAll, "jcs.auxiliary.NAME.serializer", tClass, "",
		"Serializer class; for LTCP from JCS 3 on."),
	row(scopeTop, gAll, "jcs.auxiliary.NAME.cacheeventlogger", tClass, "", "Event logger.").
		unneeded("Lateral counts events itself (lateral stats, metrics)"),
	row(scopeTop, gAll, "jcs.auxiliary.NAME.keymatcher", tClass, "", "How getMatching compares keys; effective in JCS 4 only.").
		unneeded("patterns are Java-like regular expressions, which is what the stock matcher does"),
}

// memoryPolicies maps JCS's memory cache classes to eviction policies. Class names are relative to
// the package engine.memory, and gens holds the generations that have the class.
var memoryPolicies = []struct {
	class, policy string
	gens          gen
}{
	{"lru.LRUMemoryCache", "lru", gAll}, {"lru.LHMLRUMemoryCache", "lhmlru", gAll}, {"fifo.FIFOMemoryCache", "fifo", gAll},
	{"mru.MRUMemoryCache", "mru", gAll}, {"soft.SoftReferenceMemoryCache", "soft", g2to4},
}

// cacheKeys are the keys of a region's cacheattributes: JCS's engine.CompositeCacheAttributes, and
// Lateral's own.
var cacheKeys = []*key{
	mine(scopeCache, "Mode", tWord, "", "How the region is shared.").of(coherence.Names()...).shown(ModeOrdered).mustAgree(),
	row(scopeCache, gAll, "MaxObjects", tInt, "100", "Maximum elements in memory; 0 keeps none. The default is -1 (no limit) in a Redis database and with Mode=ordered, exact or replicate, and 100000 with another Mode.").
		mustAgree().comparedAs(RegionRule{Unset: "0", IsLimit: true}),
	mine(scopeCache, "MaxBytes", tSize, "0", "Maximum bytes of keys and values in memory, not counting tags; 0 means no limit.").
		mustAgree().comparedAs(RegionRule{Unset: "0", IsLimit: true}),
	mine(scopeCache, "Persist", tBool, "false", "Store the region in the state directory, so that it survives a stop of all nodes. The default is true for the Redis databases of a service.").
		notIn(coherence.Invalidate).shouldAgree().comparedAs(RegionRule{Unset: "false"}),
	mine(scopeCache, "PersistWait", tTime, "30s", "After all nodes have stopped, how long the first node to start waits for the others, which may have newer data.").least(0),
	mine(scopeCache, "Acks", tAcks, "0", "Peers that must have a put or removal before it returns: a number, all (at least one) or linked (those that keep up). An invalidated region takes only 0 or linked. The default is linked in a shared region without a Mode.").
		notIn(coherence.Exact).mustAgree().
		comparedAs(RegionRule{Unset: "0", Effect: "whether a write succeeds, and whether the next read finds it, depends on the host"}),
	mine(scopeCache, "AckTimeout", tTime, "250ms", "How long a put waits for acknowledgements. With Acks=linked or Mode=ordered, the put then succeeds without the late peers.").least(1),
	mine(scopeCache, "WhenLinkDown", tWord, "bypass",
		"What an invalidated region does while a link is down: keep serving, miss on every get, or clear itself once. After StaleMax, every get misses, until MemberTimeout has passed. The default is serve if StaleMax is set.").of("serve", "bypass", "drop").
		notIn(coherence.Exact),
	mine(scopeCache, "StaleMax", tTime, "10s", "With WhenLinkDown=serve or drop, how long an invalidated region may serve stale values while a link is down, in addition to LinkTimeout. Also the lifetime of its values while a peer is missing.").least(0).
		notIn(coherence.Exact),
	mine(scopeCache, "Founders", tInt, "0", "Mode=exact: number of processes that must connect to found a new cluster. 0 means all that are discovered, listed or remembered, which must be on two hosts or number at least three.").
		onlyIn(coherence.Exact),
	mine(scopeCache, "LocalReads", tBool, "false", "Mode=exact: reads use this process's replica under a lease, as with Mode=ordered, and so depend on the clocks.").
		onlyIn(coherence.Exact),
	mine(scopeCache, "Witness", tBool, "false", "Mode=exact: this process only votes, and holds no data of any ordered or exact region.").
		onlyIn(coherence.Exact),
	mine(scopeCache, "Strict", tBool, "false",
		"A removal returns only when no node serves the old value. For invalidated regions only; set it on all nodes or on none.").
		notIn(coherence.Exact).mustAgree().
		comparedAs(RegionRule{Unset: "false", Effect: "a node that is not strict can serve a value after its removal"}),
	mine(scopeCache, "Lease", tTime, "2s", "How long a strict region is served without contact with its peers, and how long a removal may wait: 100ms to 1m. The shortest lease on an endpoint applies.").least(100).
		notIn(coherence.Exact),
	mine(scopeCache, "RespMap", tRespMap, "", "Redis databases and key prefixes of this region, such as 0,session:*.").mustAgree(),
	mine(scopeCache, "RespNotify", tString, "", "Redis keyspace notifications, such as Egx; merged over all regions."),
	row(scopeCache, gAll, "MemoryCacheName", tClass, "",
		"Eviction class of JCS: LRU, LHMLRU, FIFO, MRU or SoftReference. The default keeps frequently used elements.").shown("org.apache.jcs.engine.memory.lru.LRUMemoryCache"),
	row(scopeCache, gAll, "UseMemoryShrinker", tBool, "false", "Evict idle elements periodically."),
	row(scopeCache, g13to3, "ShrinkerIntervalSeconds", tSeconds, "30", "Interval between runs of the shrinker.").
		or(g4, "ShrinkerInterval", tISO, "PT30S"),
	row(scopeCache, g13to3, "MaxMemoryIdleTimeSeconds", tSeconds, "7200", "The shrinker evicts elements after this idle time; -1 means never.").
		or(g4, "MaxMemoryIdleTime", tISO, "PT2H"),
	row(scopeCache, gAll, "MaxSpoolPerRun", tInt, "-1", "Maximum elements per run of the shrinker; -1 means no limit."),
	row(scopeCache, gAll, "SpoolChunkSize", tInt, "2", "Ignored: Lateral evicts only as many elements as necessary."),
	row(scopeCache, g13to3, "DiskUsagePatternName", tWord, "SWAP", "SWAP writes to disk on eviction, UPDATE on every put. Also DiskUsagePattern in JCS 2 and 3.").
		or(g4, "DiskUsagePattern", tWord, "SWAP").alias(g2to3, "DiskUsagePattern").of("SWAP", "UPDATE"),
	row(scopeCache, g13to3, "UseLateral", tBool, "true", "Send puts to peers.").mustAgree(),
	row(scopeCache, g13to3, "UseRemote", tBool, "true", "Use the remote tier."),
	row(scopeCache, g13to3, "UseDisk", tBool, "true", "Write to disk on every put if the disk usage pattern is UPDATE."),
	row(scopeCache, g13to3, "CacheName", tString, "", "Set by JCS itself.").or(g4, "cacheName", tString, "").
		unneeded("a region's name is part of its keys"),
}

// elementKeys are the keys of a region's elementattributes (JCS: engine.ElementAttributes).
var elementKeys = []*key{
	row(scopeElement, gAll, "IsEternal", tBool, "true", "Elements never expire: true disables the TTL and the idle time below. With a Mode, setting either implies false."),
	row(scopeElement, g13, "MaxLifeSeconds", tSeconds, "-1", "TTL, counted from the put; -1 means none.").
		or(g2to3, "MaxLife", tSeconds, "-1").or(g4, "MaxLife", tISO, "-1").
		shouldAgree().comparedAs(RegionRule{Name: "lifetime", Unset: "unlimited"}), // each element carries its own TTL
	row(scopeElement, g13to3, "IdleTime", tSeconds, "-1", "Expire an element this many seconds after its last access; -1 means never.").
		or(g4, "MaxIdleTime", tISO, "-1"),
	row(scopeElement, gAll, "IsSpool", tBool, "true", "Elements may be written to disk."),
	row(scopeElement, gAll, "IsLateral", tBool, "true", "Send values to peers. With false, peers receive only removals.").mustAgree(),
	row(scopeElement, gAll, "IsRemote", tBool, "true", "Elements may be written to a remote tier."),
	row(scopeElement, g13to3, "Size", tInt, "0", "Informational."),
	row(scopeElement, g2to3, "TimeFactorForMilliseconds", tLong, "1000", "Milliseconds per unit of MaxLife and IdleTime."),
}

const poolReason = "Lateral has no thread pools: queues are bounded by LogBytes"

// poolKeys are the keys of JCS's thread pools (utils.threadpool.PoolConfiguration).
var poolKeys = []*key{
	row(scopePool, gAll, "useBoundary", tBool, "true", "Use a bounded queue.").unneeded(poolReason),
	row(scopePool, gAll, "boundarySize", tInt, "2000", "Size of the bounded queue.").unneeded(poolReason),
	row(scopePool, gAll, "maximumPoolSize", tInt, "150", "Maximum number of threads.").unneeded(poolReason),
	row(scopePool, gAll, "minimumPoolSize", tInt, "4", "Minimum number of threads (unused in JCS 2 and later).").unneeded(poolReason),
	row(scopePool, g13to3, "keepAliveTime", tMillis, "300000", "How long an idle thread is kept.").
		or(g4, "keepAliveTime", tISO, "PT5M").unneeded(poolReason),
	row(scopePool, g13, "whenBlockedPolicy", tWord, "RUN", "What happens when the queue is full.").
		or(g2to3, "whenBlockedPolicy", tWord, "RUN").or(g4, "whenBlockedPolicy", tWord, "RUN").
		of("RUN", "ABORT", "WAIT", "BLOCK", "DISCARDOLDEST", "DISCARD").unneeded(poolReason),
	row(scopePool, gAll, "startUpSize", tInt, "4", "Initial number of threads (JCS 2 and later: core threads, as many as processors).").unneeded(poolReason),
	row(scopeScheduler, g3to4, "maximumPoolSize", tInt, "", "Threads of the scheduler.").unneeded(poolReason),
}

const serverReason = "Lateral is not a JCS remote cache server"

// serverKeys are the keys of JCS's remote cache server
// (auxiliary.remote.server.RemoteCacheServerFactory).
var serverKeys = []*key{
	row(scopeServer, gAll, "registry.host", tString, "", "Host of the RMI registry.").unneeded(serverReason),
	row(scopeServer, gAll, "registry.port", tPort, "1099", "Port of the RMI registry (1101 from the servlet).").unneeded(serverReason),
	row(scopeServer, gAll, "remote.cache.service.name", tString, "", "Name in the registry.").unneeded(serverReason),
	row(scopeServer, gAll, "remote.cache.service.port", tPort, "0", "Port of the service.").unneeded(serverReason),
	row(scopeServer, gAll, "remote.cluster.LocalClusterConsistency", tBool, "false", "Send changes of cluster servers to local clients.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "AllowClusterGet", tBool, "true", "Clients may get from other servers of the cluster.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "LocalClusterConsistency", tBool, "false", "Send changes of cluster servers to local clients.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "ConfigFileName", tString, "", "The server's own configuration file.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "RemoteServiceName", tString, "", "Name in the registry.").unneeded(serverReason),
	row(scopeServerAttributes, g13to3, "StartRegistry", tBool, "true", "Start an RMI registry.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "UseRegistryKeepAlive", tBool, "true", "Bind the service again if the registry has lost it.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "RegistryKeepAliveDelayMillis", tMillis, "15000", "Interval between checks of the registry.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "RmiSocketFactoryTimeoutMillis", tMillis, "10000", "Timeout of RMI sockets.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "ServicePort", tPort, "0", "Port of the service.").unneeded(serverReason),
}
