// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"lateral/benchmarks/internal/harness"
)

// An engine is one of what is compared: two processes, A and B.
type engine struct {
	short, name string
	java, redis bool
	// Of a kind: every node holds everything, or what it has read.
	replicates bool
	// drops: a put has the others drop what they hold, and values come from a
	// source; else a value can be read everywhere.
	drops bool
	// strict is Lateral's promise that a put returns only when no node serves the old value.
	strict bool
	// waits leaves Acks at Lateral's default, with which a put waits for the peer. Otherwise Acks is 0, as in JCS.
	waits bool
	// says is the durability that its acknowledgement of the failover run has.
	says string
	// about is what is set beyond defaults, and why: the documented best for the task.
	about string
	// root is the package of JCS in its cache.ccf; "" is that of 1.3.
	root string
}

// engines are in the order of the tables; ours are the last of their kinds.
var engines = []*engine{
	{short: "jcs13", name: "JCS 1.3", java: true, replicates: true, root: jcs13Root, says: "put returned: JCS has no acknowledgements",
		about: "lateral TCP, TcpServers, IssueRemoveOnPut=false (values travel), AllowGet=false, EventQueueType=SINGLE, MaxObjects=2000000"},
	{short: "jcs3", name: "JCS 3.2.1", java: true, replicates: true, root: "org.apache.commons.jcs3", says: "put returned: JCS has no acknowledgements",
		about: "as JCS 1.3, with TcpListenerHost"},
	{short: "hz-replicated", name: "Hazelcast ReplicatedMap", java: true, replicates: true, says: "put returned: replication is asynchronous, no setting for it",
		about: "5.7.0: TCP-IP member list, in-memory-format OBJECT (reads without deserialising), LatestUpdateMergePolicy; heartbeat 1 s, max.no.heartbeat 10 s, merge.first/next.run.delay 5 s " +
			"(defaults of 60 s, 5 and 2 minutes would sit out the partition); Jet, metrics, phone home off"},
	{short: "ispn-replicated", name: "Infinispan replicated", java: true, replicates: true, says: "REPL_SYNC: put returns when B has it",
		about: "16.3.3: REPL_SYNC, media type application/x-java-object (reads without unmarshalling), IGNORE_RETURN_VALUES, ALLOW_READ_WRITES with PREFERRED_NON_NULL after a split; " +
			"JGroups' TCP stack with TCPPING, FD_ALL3 10 s (default 40 s), MERGE3 1 to 3 s (default 10 to 30 s)"},
	{short: "lateral-default", name: "Lateral, replicated, default", replicates: true, waits: true, says: "PutAcks 1: put returns when B has it",
		about: "TcpServers, MaxObjects=2000000; all else default, so each put waits for the peer"},
	{short: "lateral", name: "Lateral, replicated, Acks=0", replicates: true, says: "PutAcks 1: put returns when B has it",
		about: "TcpServers, MaxObjects=2000000, Acks=0: a put does not wait, as in JCS. In the failover run each put waits for one acknowledgement"},
	{short: "hz-near", name: "Hazelcast near cache", java: true, says: "put returns when the backup at B has it (backup-count 1)",
		about: "as above; IMap, backup-count 1 (synchronous), per-entry-stats-enabled (LatestUpdateMergePolicy wants it), near cache OBJECT with cache-local-entries and invalidate-on-change, map.invalidation.batch.enabled=false (invalidations are sent at once)"},
	{short: "ispn-invalidation", name: "Infinispan invalidation", java: true, drops: true, says: "-",
		about: "as above; INVALIDATION_SYNC, what was read from the source is kept by putForExternalRead"},
	{short: "redis", name: "Redis 7, client-side caching", redis: true, says: "answered by the one server; appendonly everysec in the failover run",
		about: "one redis-server, save \"\", appendonly no; A and B by valkey-go (RESP3 tracking, OPTIN), automatic pipelining, values cached 10 minutes at most"},
	{short: "lateral-strict", name: "Lateral, strict", drops: true, strict: true, says: "-",
		about: "as the last, with Strict=true: a put returns when nobody serves the old value any more"},
	{short: "lateral-invalidate-default", name: "Lateral, invalidated, default", drops: true, waits: true, says: "-",
		about: "as the next, without Acks=0: a put returns when the peer has dropped its copy"},
	{short: "lateral-invalidate", name: "Lateral, invalidated, Acks=0", drops: true, says: "-",
		about: "TcpServers, IsLateral=false, MaxObjects=2000000, Acks=0; put is Update (source first, then every copy is dropped), what was read from the source is kept by GetOrLoad"},
}

// jcs2 is measured only in a cluster with Lateral.
var jcs2 = &engine{short: "jcs2", name: "JCS 2.2.1", java: true, replicates: true, root: "org.apache.commons.jcs"}

// generations are those of JCS with which Lateral shares a cluster.
var generations = []*engine{engineOf("jcs13"), jcs2, engineOf("jcs3")}

func enginesOf(shorts []string) (es []*engine) {
	for _, short := range shorts {
		es = append(es, engineOf(short))
	}
	return es
}

func engineOf(short string) *engine {
	for _, e := range engines {
		if e.short == short {
			return e
		}
	}
	return nil
}

func shorts(es []*engine) (out []string) {
	for _, e := range es {
		out = append(out, e.short)
	}
	return out
}

// ours is the system of Lateral that an engine is measured against.
func (e *engine) ours() *engine {
	if e.replicates {
		return engineOf("lateral")
	}
	return engineOf("lateral-invalidate")
}

func (e *engine) lateral() bool { return !e.java && !e.redis }

// redisForB is the server's address as B knows it: what passes between them is
// told from A's by it.
const redisForB = "127.0.0.2"

// peersJava are what JVMs are started with: Hazelcast's manual asks for the
// packages, for speed.
var peersJava = []string{"-XX:+UseG1GC", "-Djava.net.preferIPv4Stack=true", "--add-modules", "java.se", "--add-exports", "java.base/jdk.internal.ref=ALL-UNNAMED", "--add-opens", "java.base/java.lang=ALL-UNNAMED",
	"--add-opens", "java.base/sun.nio.ch=ALL-UNNAMED", "--add-opens", "java.management/sun.management=ALL-UNNAMED", "--add-opens", "jdk.management/com.sun.management.internal=ALL-UNNAMED"}

// javaCommand is a Java driver whose cache.ccf is in dir.
func (p *pair) javaCommand(dir string, args ...string) *exec.Cmd {
	built := filepath.Join(p.run.Dir, "java")
	path := strings.Join([]string{dir, filepath.Join(built, "classes"), filepath.Join(built, "lib", "*")}, ":")
	options := append([]string{fmt.Sprintf("-Xmx%dm", p.heapMB), "-cp", path}, peersJava...)
	if p.s.smoke {
		options = append(options, "-XX:TieredStopAtLevel=1") // optimizing costs more than it saves in so short a run
	}
	return exec.Command("java", slices.Concat(options, []string{"peers.Main"}, args)...)
}

// setup is the cache.ccf of JCS and of Lateral, for a node with its own port and that of its peer.
func (e *engine) setup(s settings, port, peer int) setup {
	c := setup{root: e.root, maxObjects: max(2_000_000, 2*s.Hold), drops: e.drops, noAcks: e.lateral() && !e.waits, tcp: []string{
		"TransmissionTypeName=TCP", fmt.Sprint("TcpListenerPort=", port), "TcpServers=" + loopback(peer),
		"UdpDiscoveryEnabled=false", "IssueRemoveOnPut=false", "AllowGet=false", "EventQueueType=SINGLE",
	}}
	if e.short != "jcs13" { // which knows no such attribute
		c.tcp = append(c.tcp, "TcpListenerHost=127.0.0.1")
	}
	if e.strict {
		c.more = append(c.more, regionAttribute+"Strict=true")
	}
	if s.smoke && e.strict { // a stalled process must not lose its lease
		c.more = append(c.more, regionAttribute+"Lease=6s")
	}
	if s.smoke && e.lateral() && e.replicates && !e.waits { // nor fail a put
		c.more = append(c.more, regionAttribute+"AckTimeout=30s")
	}
	return c
}

func javaSources() (string, error) {
	root, err := harness.Root()
	return filepath.Join(root, "benchmarks", "jcs", "java"), err
}

// buildJava compiles the driver and fetches the libraries, into the directory of a run.
func buildJava(r *harness.Run) error {
	sources, err := javaSources()
	if err != nil {
		return err
	}
	target := filepath.Join(r.Dir, "java")
	mvn, err := r.Launch("mvn", target+".log", exec.Command("mvn", "-q", "-B", "-f", filepath.Join(sources, "pom.xml"), "-Dtarget="+target,
		"compile", "dependency:copy-dependencies", "-DoutputDirectory="+filepath.Join(target, "lib")))
	if err != nil {
		return err
	}
	if err := mvn.Wait(); err != nil {
		return mvn.Explain(err)
	}
	return nil
}

// missing says what must be installed before there is something to compare with.
func missing(es []*engine, look func(string) (string, error)) error {
	var errs []error
	need := func(tool, why string) {
		if _, err := look(tool); err != nil {
			errs = append(errs, fmt.Errorf("%s is not in PATH; %s", tool, why))
		}
	}
	if slices.ContainsFunc(es, func(e *engine) bool { return e.java }) {
		need("java", "most of what is compared with is written in Java: install a JDK, 25 or later")
		need("javac", "our driver is compiled for it: install the JDK of that runtime")
		need("mvn", "it fetches the libraries and builds the driver: install Apache Maven 3")
	}
	if slices.ContainsFunc(es, func(e *engine) bool { return e.redis }) {
		need("redis-server", "it is compared with: install Redis 7")
	}
	return errors.Join(errs...)
}
