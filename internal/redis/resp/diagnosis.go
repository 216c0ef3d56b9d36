// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// diagnosisCommands returns the commands that monitoring and administration tools send.
func diagnosisCommands() []command.Command {
	const container = connectionFlags | command.Container
	return []command.Command{
		{Name: "MONITOR", Arity: 1, Flags: connectionFlags | command.NoMulti, Control: onClient(runMonitor),
			Summary: "shows the commands of this host's clients as they arrive"},
		{Name: "SLOWLOG", Arity: -2, Flags: serverFlags | command.Container, Control: onServer(runSlowLog),
			Usage: "GET|LEN|RESET …", Summary: "returns the latest slow commands of this host's clients"},
		{Name: "LATENCY", Arity: -2, Flags: container, Control: onClient(runLatency),
			Usage: "LATEST|HISTORY|GRAPH|HISTOGRAM|DOCTOR|RESET …", Summary: "reports the latency of commands"},
		{Name: "ROLE", Arity: 1, Flags: connectionFlags, Control: onClient(runRole),
			Summary: "returns master, because every host accepts writes"},
		{Name: "LATERAL.CHECK", Arity: -1, Flags: connectionFlags | command.NoAuth | command.NoACL | command.NoPause, Control: onClient(runCheck),
			Usage: "[ID]", Summary: "tells a proxy whether this host serves keys: SERVING, PAUSED or UNAVAILABLE; needs no password"},
		{Name: "FAILOVER", Arity: -1, Flags: connectionFlags | command.NoMulti, Control: onClient(runFailover),
			Usage: "[TO host port] [TIMEOUT milliseconds] | ABORT", Summary: "makes another host the primary, like lateral failover, and replies when that is done"},
		{Name: "READONLY", Arity: 1, Flags: serverFlags, Control: setReadsReplicas(true),
			Summary: "has no effect: every host accepts reads"},
		{Name: "READWRITE", Arity: 1, Flags: serverFlags, Control: setReadsReplicas(false),
			Summary: "has no effect: every host accepts writes"},
		{Name: "ACL", Arity: -2, Flags: container | command.Configures, Control: onClient(runACL),
			Usage: "WHOAMI|USERS|LIST|GETUSER|SETUSER|DELUSER|DRYRUN|CAT|GENPASS|LOG|LOAD|SAVE …", Summary: "manages the cluster's users and their permissions"},
		{Name: "MODULE", Arity: -2, Flags: container, Control: onClient(runModule),
			Usage: "LIST", Summary: "returns an empty list, because modules are not supported"},
		// the subcommands without a key; see Command.Keyless
		{Name: "MEMORY", Flags: serverFlags | command.Container, Control: runMemoryOfNode},
	}
}

// runRole implements ROLE. It lists no replicas, because a client would connect to them, and a
// client needs only the node on its own host.
func runRole(c *client, _ [][]byte) error {
	c.out.Array(3)
	c.out.Bulk("master")
	c.out.Int(0)
	c.out.Array(0)
	return nil
}

func isOneOf(word []byte, names string) bool {
	return slices.ContainsFunc(strings.Fields(names), func(name string) bool { return wire.IsWord(word, name) })
}

func runModule(c *client, args [][]byte) error {
	if len(args) != 2 || !wire.IsWord(args[1], "list") {
		return command.ErrSubcommand
	}
	c.out.Array(0)
	return nil
}

func runMemoryOfNode(r *command.Runner, w *wire.Writer, args [][]byte) error {
	switch sub := args[1]; {
	case wire.IsWord(sub, "stats"):
		writeMemoryStats(w, serverOf(r))
	case wire.IsWord(sub, "doctor"):
		w.Verbatim(memoryReport(new(serverOf(r).memoryStatus())))
	case wire.IsWord(sub, "malloc-stats"):
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		w.Verbatim(fmt.Sprintf("Go heap: %d bytes allocated in %d objects, %d in use, %d idle, %d returned to the system; %d collections\n",
			m.HeapAlloc, m.HeapObjects, m.HeapInuse, m.HeapIdle, m.HeapReleased, m.NumGC))
	case wire.IsWord(sub, "purge"):
		// Skip the garbage collection in a transaction, where all clients would have to wait for
		// it.
		if !r.Session.Transaction().Active() {
			r.Session.MayWait()
			debug.FreeOSMemory()
		}
		w.OK()
	default:
		return command.ErrSubcommand
	}
	return nil
}

func writeMemoryStats(w *wire.Writer, s *Server) {
	heap, st := readHeap(), s.memoryStatus()
	used, largest := s.usedMemory(&st, heap.objects)
	s.space.OpenUsed()
	var keys int64
	for _, r := range s.space.Regions() {
		keys += int64(r.Len())
	}
	allocated := int64(used)
	counts := []struct {
		name  string
		value int64
	}{
		{"peak.allocated", int64(largest)},
		{"total.allocated", allocated},
		{"replication.backlog", st.Log},
		{"clients.normal", s.budget.used.Load()},
		{"overhead.total", max(allocated-st.Used(), 0)},
		{"keys.count", keys},
		{"keys.bytes-per-key", st.Used() / max(keys, 1)},
		{"dataset.bytes", st.Used()},
		{"fragmentation.bytes", int64(heap.resident - heap.objects)},
	}
	w.Map(len(counts) + 3)
	for _, count := range counts {
		w.Bulk(count.name)
		w.Int(count.value)
	}
	w.Bulk("dataset.percentage")
	w.Double(min(100*float64(st.Used())/float64(allocated), 100))
	w.Bulk("peak.percentage")
	w.Double(100 * float64(allocated) / float64(largest))
	w.Bulk("fragmentation")
	w.Double(float64(heap.resident) / float64(heap.objects))
}

// memoryReport is the text of MEMORY DOCTOR.
func memoryReport(m *cache.MemoryStatus) string {
	var b strings.Builder
	fmt.Fprintf(&b, "The data takes %s", megabytes(uint64(m.Used())))
	if m.Limit == 0 {
		b.WriteString(", and there is no limit.\n")
	} else {
		fmt.Fprintf(&b, " of the %s that maxmemory allows for data.\n", megabytes(uint64(m.DataLimit)))
	}
	switch {
	case m.Peer != "":
		fmt.Fprintf(&b, "Writes are refused, because %s is full. Raise maxmemory there, or delete keys.\n", m.Peer)
	case m.Refusing:
		b.WriteString("Writes are refused, because nothing can be evicted. Raise maxmemory, delete keys, or give them a TTL.\n")
	case m.Full:
		b.WriteString("Memory is full, so writes evict keys. Raise maxmemory if they are needed.\n")
	}
	for _, r := range m.Regions[:min(len(m.Regions), 5)] {
		fmt.Fprintf(&b, "%s %s takes %s.\n", textfmt.NounsFor(r.Region).Either("Region", "Database"), textfmt.DatabaseNumber(r.Region), megabytes(uint64(r.Data+r.Tombstones)))
	}
	return b.String()
}

func megabytes(n uint64) string { return fmt.Sprintf("%.2fM", float64(n)/(1<<20)) }
