// SPDX-License-Identifier: Apache-2.0

package ccf

import "lateral/internal/base/coherence"

// topKeys documents the top-level keys, which declare regions, auxiliaries and their classes.
// classifyKey recognizes them in a file.
var topKeys = []*key{
	row(scopeTop, gAll, "jcs.default", tList, "",
		"Auxiliaries of undeclared regions; empty or missing is memory only.").shown("LTCP"),
	row(scopeTop, gAll, "jcs.default.cacheattributes", tClass, "",
		"Class of the region attributes; optional.").shown("org.apache.jcs.engine.CompositeCacheAttributes"),
	row(scopeTop, gAll, "jcs.default.elementattributes", tClass, "", "Class of the element attributes; optional.").shown("org.apache.jcs.engine.ElementAttributes"),
	row(scopeTop, gAll, "jcs.region.NAME", tList, "",
		"Declares a region with its auxiliaries in lookup order; empty is memory only.").shown("LTCP"),
	row(scopeTop, gAll, "jcs.region.NAME.cacheattributes", tClass, "",
		"With this class line, a region of JCS 1.3 to 3 does not inherit from jcs.default.").shown("org.apache.jcs.engine.CompositeCacheAttributes"),
	row(scopeTop, gAll, "jcs.region.NAME.elementattributes", tClass, "", "The same for the element attributes.").shown("org.apache.jcs.engine.ElementAttributes"),
	row(scopeTop, gAll, "jcs.system.NAME", tList, "", "As jcs.region.NAME, created first (legacy)."),
	row(scopeTop, gAll, "jcs.auxiliary.NAME", tClass, "", "Defines an auxiliary by its factory class.").shown("org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory"),
	row(scopeTop, gAll, "jcs.auxiliary.NAME.attributes", tClass, "", "Class of its attributes; required by JCS 1.3 to 3.").shown("org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes"),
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
	mine(scopeCache, "Mode", tWord, "", "How the region is shared.").of(coherence.Names()...).shown(ModeOrdered),
	row(scopeCache, gAll, "MaxObjects", tInt, "100", "Elements in memory; 0 keeps none. With a Mode the default is 100000, and in a Redis database it is -1, for no limit."),
	mine(scopeCache, "MaxBytes", tSize, "0", "Bytes of keys and values in memory, without tags; 0 is no limit."),
	mine(scopeCache, "Persist", tBool, "false", "Keep the region in the state directory, through a stop of all nodes. The default is true for lateral run, unless it has both --service and --config.").
		notIn(coherence.Invalidate),
	mine(scopeCache, "PersistWait", tTime, "30s", "After all nodes have stopped: how long the first to start waits for the others, which may have newer data.").least(0).
		notIn(coherence.Exact),
	mine(scopeCache, "Acks", tAcks, "0", "Peers that must hold a replicated value before a put succeeds: a number, all (at least one) or linked (those that keep up, as with Mode=ordered).").
		notIn(coherence.Exact),
	mine(scopeCache, "AckTimeout", tTime, "250ms", "How long a put waits for them; with linked or Mode=ordered it then leaves the late ones out.").least(1).
		notIn(coherence.Exact),
	mine(scopeCache, "WhenLinkDown", tWord, "serve",
		"Invalidated region with a link down: keep serving, miss on every get, or empty it once. After StaleMax every get misses.").of("serve", "bypass", "drop").
		notIn(coherence.Exact),
	mine(scopeCache, "StaleMax", tTime, "10s", "How long it may serve stale values, in addition to LinkTimeout.").least(0).
		notIn(coherence.Exact),
	mine(scopeCache, "Founders", tInt, "0", "Mode=exact: how many processes must meet to found the group; 0 is all that are found, listed or remembered, on two hosts or at least three.").
		onlyIn(coherence.Exact),
	mine(scopeCache, "LocalReads", tBool, "false", "Mode=exact: reads use this process's copy, which may be stale, and need no majority.").
		onlyIn(coherence.Exact),
	mine(scopeCache, "Witness", tBool, "false", "Mode=exact: this process only votes, and holds no copy. For a third process beside two hosts.").
		onlyIn(coherence.Exact),
	mine(scopeCache, "Strict", tBool, "false",
		"A removal returns only when no node serves the old value. Invalidated regions only; the same on all nodes.").
		notIn(coherence.Exact),
	mine(scopeCache, "Lease", tTime, "2s", "How long a strict region is served without contact, and a removal may wait: 100ms to 1m. The shortest of an endpoint applies.").least(100).
		notIn(coherence.Exact),
	mine(scopeCache, "RespMap", tRespMap, "", "Redis databases and key prefixes of this region, such as 0,session:*."),
	mine(scopeCache, "RespNotify", tString, "", "Redis keyspace notifications, such as Egx; merged over all regions."),
	row(scopeCache, gAll, "MemoryCacheName", tClass, "",
		"Eviction class of JCS: LRU, LHMLRU, FIFO, MRU or SoftReference. The default keeps frequently used elements.").shown("org.apache.jcs.engine.memory.lru.LRUMemoryCache"),
	row(scopeCache, gAll, "UseMemoryShrinker", tBool, "false", "Evict idle elements periodically."),
	row(scopeCache, g13to3, "ShrinkerIntervalSeconds", tSeconds, "30", "How often.").
		or(g4, "ShrinkerInterval", tISO, "PT30S"),
	row(scopeCache, g13to3, "MaxMemoryIdleTimeSeconds", tSeconds, "7200", "After this idle time; -1 is never.").
		or(g4, "MaxMemoryIdleTime", tISO, "PT2H"),
	row(scopeCache, gAll, "MaxSpoolPerRun", tInt, "-1", "Elements per run; -1 is no limit."),
	row(scopeCache, gAll, "SpoolChunkSize", tInt, "2", "Elements evicted at once above MaxObjects."),
	row(scopeCache, g13to3, "DiskUsagePatternName", tWord, "SWAP", "SWAP writes to disk on eviction, UPDATE on every put. Also DiskUsagePattern in JCS 2 and 3.").
		or(g4, "DiskUsagePattern", tWord, "SWAP").alias(g2to3, "DiskUsagePattern").of("SWAP", "UPDATE"),
	row(scopeCache, g13to3, "UseLateral", tBool, "true", "false sends no puts to peers."),
	row(scopeCache, g13to3, "UseRemote", tBool, "true", "false skips the remote tier."),
	row(scopeCache, g13to3, "UseDisk", tBool, "true", "false skips the disk writes of UPDATE."),
	row(scopeCache, g13to3, "CacheName", tString, "", "Set by JCS itself.").or(g4, "cacheName", tString, "").
		unneeded("a region's name is part of its keys"),
}

// elementKeys are the keys of a region's elementattributes (JCS: engine.ElementAttributes).
var elementKeys = []*key{
	row(scopeElement, gAll, "IsEternal", tBool, "true", "true disables the two lifetimes below. With a Mode, a lifetime implies false."),
	row(scopeElement, g13, "MaxLifeSeconds", tSeconds, "-1", "Lifetime since the put; -1 is none.").
		or(g2to3, "MaxLife", tSeconds, "-1").or(g4, "MaxLife", tISO, "-1"),
	row(scopeElement, g13to3, "IdleTime", tSeconds, "-1", "Seconds since the last access; -1 is none.").
		or(g4, "MaxIdleTime", tISO, "-1"),
	row(scopeElement, gAll, "IsSpool", tBool, "true", "Elements may go to disk."),
	row(scopeElement, gAll, "IsLateral", tBool, "true", "false sends peers only removals."),
	row(scopeElement, gAll, "IsRemote", tBool, "true", "Elements may go to a remote tier."),
	row(scopeElement, g13to3, "Size", tInt, "0", "Informational."),
	row(scopeElement, g2to3, "TimeFactorForMilliseconds", tLong, "1000", "Milliseconds per unit of MaxLife and IdleTime."),
}

const poolReason = "Lateral has no thread pools: queues are bounded by LogBytes"

// poolKeys are the keys of JCS's thread pools (utils.threadpool.PoolConfiguration).
var poolKeys = []*key{
	row(scopePool, gAll, "useBoundary", tBool, "true", "A bounded queue.").unneeded(poolReason),
	row(scopePool, gAll, "boundarySize", tInt, "2000", "Its bound.").unneeded(poolReason),
	row(scopePool, gAll, "maximumPoolSize", tInt, "150", "Most threads.").unneeded(poolReason),
	row(scopePool, gAll, "minimumPoolSize", tInt, "4", "Fewest threads (JCS 2 and later: unused).").unneeded(poolReason),
	row(scopePool, g13to3, "keepAliveTime", tMillis, "300000", "How long an idle thread stays.").
		or(g4, "keepAliveTime", tISO, "PT5M").unneeded(poolReason),
	row(scopePool, g13, "whenBlockedPolicy", tWord, "RUN", "What happens when the queue is full.").
		or(g2to3, "whenBlockedPolicy", tWord, "RUN").or(g4, "whenBlockedPolicy", tWord, "RUN").
		of("RUN", "ABORT", "WAIT", "BLOCK", "DISCARDOLDEST", "DISCARD").unneeded(poolReason),
	row(scopePool, gAll, "startUpSize", tInt, "4", "Threads at the start (JCS 2 and later: core threads, as many as processors).").unneeded(poolReason),
	row(scopeScheduler, g3to4, "maximumPoolSize", tInt, "", "Threads of the scheduler.").unneeded(poolReason),
}

const serverReason = "Lateral is not a JCS remote cache server"

// serverKeys are the keys of JCS's remote cache server
// (auxiliary.remote.server.RemoteCacheServerFactory).
var serverKeys = []*key{
	row(scopeServer, gAll, "registry.host", tString, "", "Host of the RMI registry.").unneeded(serverReason),
	row(scopeServer, gAll, "registry.port", tPort, "1099", "Its port (1101 from the servlet).").unneeded(serverReason),
	row(scopeServer, gAll, "remote.cache.service.name", tString, "", "Name in the registry.").unneeded(serverReason),
	row(scopeServer, gAll, "remote.cache.service.port", tPort, "0", "Port of the service.").unneeded(serverReason),
	row(scopeServer, gAll, "remote.cluster.LocalClusterConsistency", tBool, "false", "Send changes of cluster servers to local clients.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "AllowClusterGet", tBool, "true", "Clients may get from other servers of the cluster.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "LocalClusterConsistency", tBool, "false", "Send changes of cluster servers to local clients.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "ConfigFileName", tString, "", "The server's own file.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "RemoteServiceName", tString, "", "Name in the registry.").unneeded(serverReason),
	row(scopeServerAttributes, g13to3, "StartRegistry", tBool, "true", "Start an RMI registry.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "UseRegistryKeepAlive", tBool, "true", "Bind the service again when the registry lost it.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "RegistryKeepAliveDelayMillis", tMillis, "15000", "How often that is looked at.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "RmiSocketFactoryTimeoutMillis", tMillis, "10000", "Timeout of RMI sockets.").unneeded(serverReason),
	row(scopeServerAttributes, gAll, "ServicePort", tPort, "0", "Port of the service.").unneeded(serverReason),
}
