// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"strings"

	"lateral/internal/base/ccf"
	"lateral/internal/testutil/release"
)

// A region is declared in the long form of JCS, which every release reads.
type region struct {
	name        string
	auxiliaries string
	settings    []string // ccf lines without the prefix "jcs.region.NAME."
}

var (
	// plain is replicated, and a write returns before a peer has it.
	plain = region{"Plain", "LTCP", nil}
	// sessions is replicated, and a write returns when every linked peer has it.
	sessions = region{"Sessions", "LTCP", []string{"cacheattributes.Acks=all", "cacheattributes.AckTimeout=50s"}}
	// redundant is replicated, and a write returns when one peer has it. With Acks=all, a write
	// that is under way when a node joins can wait for the whole AckTimeout.
	redundant = region{"Redundant", "LTCP", []string{"cacheattributes.Acks=1", "cacheattributes.AckTimeout=50s"}}

	invalidated = region{"Invalidated", "LTCP", []string{"elementattributes.IsLateral=false"}}
	// strict keeps the default lease duration, because a Strict region serves nothing for that long after startup.
	strict = region{"Strict", "LTCP", []string{"elementattributes.IsLateral=false", "cacheattributes.Strict=true"}}

	// exact is replicated by Raft. It enables LocalReads, so that a read checks the queried member's data instead of the leader's.
	exact = region{"Exact", "LTCP", []string{"cacheattributes.Mode=exact", "cacheattributes.LocalReads=true"}}

	// ordered uses Mode=ordered. In builds without that mode, it is replicated with Acks=1.
	ordered = region{"Ordered", "LTCP", append([]string{orderedMode}, redundant.settings...)}
	// database0 exists from startup, and database1 is created on first use. They must come first in layout.regions.
	// They are declared in the ccf only for builds without release.Databases.
	database0 = region{ccf.DatabasePrefix + "0", "LTCP", nil}
	database1 = region{ccf.DatabasePrefix + "1", "LTCP", nil}

	// swapped is written to disk at shutdown, and loaded at the start.
	swapped = region{"Swapped", "DC", nil}
	// spilled has little memory, so it is read and changed on disk.
	spilled = region{"Spilled", "DC", []string{"cacheattributes.MaxObjects=4"}}
	// logged is replicated and writes every update to disk, including tombstones. Its files are restored only if state.json shows that this is safe.
	logged = region{"Logged", "DC,LTCP", []string{"cacheattributes.DiskUsagePatternName=UPDATE"}}
	// remote is backed by a redis-server on the host's loopback interface.
	remote = region{"Remote", "VC", nil}
)

const orderedMode = "cacheattributes.Mode=ordered"

// persist is the setting that saves a region to disk. The generated cache.ccf omits it for a release that cannot do so.
const persist = "cacheattributes.Persist=true"

// auxiliaries uses timeouts long enough for a busy test machine. The clock check is off, because a
// stall looks like skew.
const auxiliaries = `jcs.default=
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerPort=7462
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=true
jcs.auxiliary.LTCP.attributes.AnnounceInterval=1s
jcs.auxiliary.LTCP.attributes.AllowGet=false
jcs.auxiliary.LTCP.attributes.IssueRemoveOnPut=false
jcs.auxiliary.LTCP.attributes.MaxClockSkew=0
jcs.auxiliary.LTCP.attributes.LinkTimeout=2m
jcs.auxiliary.LTCP.attributes.DrainTimeout=50s
jcs.auxiliary.LTCP.attributes.OpenTimeOut=50000
jcs.auxiliary.LTCP.attributes.SocketTimeOut=50000
jcs.auxiliary.DC=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheFactory
jcs.auxiliary.DC.attributes=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheAttributes
`

const remoteTier = `jcs.auxiliary.VC=lateral.remote.ValkeyCacheFactory
jcs.auxiliary.VC.attributes.FailoverServers=127.0.0.1:6379
jcs.auxiliary.VC.attributes.GetTimeoutMillis=50000
jcs.auxiliary.VC.attributes.DrainTimeout=50s
`

// configuration returns the ccf for a build whose files are in dir. Regions are Redis databases in
// the order of the layout.
func configuration(l layout, program build, dir string) string {
	var b strings.Builder
	b.WriteString(auxiliaries)
	fmt.Fprintf(&b, "jcs.auxiliary.DC.attributes.DiskPath=%s/disk\n", dir)
	if l.secured {
		fmt.Fprintf(&b, "jcs.auxiliary.LTCP.attributes.ClusterSecretFile=%s/secret\n", dir)
	}
	for db, r := range l.regions {
		if strings.HasPrefix(r.name, ccf.DatabasePrefix) && program.has(release.Databases) {
			continue
		}
		if r.name == remote.name {
			b.WriteString(remoteTier)
		}
		fmt.Fprintf(&b, "jcs.region.%s=%s\n", r.name, r.auxiliaries)
		common := []string{
			"cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes",
			"cacheattributes.MaxObjects=100000",
			fmt.Sprint("cacheattributes.RespMap=", db),
			"elementattributes=org.apache.jcs.engine.ElementAttributes",
		}
		for _, setting := range append(common, r.settings...) { // a later line overrides an earlier line with the same key
			if setting == persist && !program.has(release.Persist) {
				continue
			}
			if setting != orderedMode || program.has(release.Ordered) {
				fmt.Fprintf(&b, "jcs.region.%s.%s\n", r.name, setting)
			}
		}
	}
	return b.String()
}
