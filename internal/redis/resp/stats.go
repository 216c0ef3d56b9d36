// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// serverCounters holds the server's counters. The set of counters is fixed at startup, except for
// the bounded otherCodes, so clients cannot make it grow.
type serverCounters struct {
	connections, refused, hits, misses, slow, protocol, over, in, out atomic.Int64

	stats    []commandStats                     // one for each command, and one for unknown commands
	commands map[*command.Command]*commandStats // points into stats; the nil key counts unknown commands
	errors   map[string]*atomic.Int64           // error replies by code; codes not in errorCodes count as otherError

	otherCodes otherCodes
}

// errorCodes lists the error codes (the first word of an error reply) that have their own counter.
var errorCodes = []string{"BUSY", "BUSYGROUP", "CLUSTERDOWN", "ERR", "EXECABORT", "INDOUBT", "LOADING", "MISCONF", "NOAUTH", "NOGROUP", "NOPERM", "NOPROTO",
	"NOREPLICAS", "NOSCRIPT", "NOTBUSY", "OOM", "READONLY", "UNBLOCKED", "UNKILLABLE", "WRONGPASS", "WRONGTYPE"}

// Names for commands and errors that have no counter of their own.
const (
	unknownCommand = "unknown"
	otherError     = "other"
)

func (n *serverCounters) init(t *command.Table) {
	n.stats = make([]commandStats, 1+len(t.All()))
	n.commands = map[*command.Command]*commandStats{nil: &n.stats[0]}
	for i, cmd := range t.All() {
		n.commands[cmd] = &n.stats[1+i]
		if cmd.Keyless != nil {
			n.commands[cmd.Keyless] = &n.stats[1+i]
		}
	}
	n.errors = map[string]*atomic.Int64{otherError: {}}
	for _, code := range errorCodes {
		n.errors[code] = &atomic.Int64{}
	}
}

func (n *serverCounters) requests() (sum int64) {
	for i := range n.stats {
		sum += n.stats[i].requests.Load()
	}
	return sum
}

// addErrors counts error replies.
func (n *serverCounters) addErrors(e command.ErrorCount) {
	counter := n.errors[e.Code]
	if counter == nil {
		counter = n.errors[otherError]
		n.otherCodes.add(e)
	}
	counter.Add(int64(e.Count))
}

// otherCodes breaks the counter otherError down by code, for INFO. It holds the first
// command.MaxErrorCodes codes since the last CONFIG RESETSTAT.
type otherCodes struct {
	mu     sync.Mutex // guards counts; no lock is taken under it
	counts map[string]uint64
}

func (o *otherCodes) add(e command.ErrorCount) {
	// The code comes from a script, and becomes part of a field name in INFO.
	unsafe := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune("#:,=", r) }
	if e.Code == "" || strings.ContainsFunc(e.Code, unsafe) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.counts == nil {
		o.counts = map[string]uint64{}
	}
	if _, known := o.counts[e.Code]; known || len(o.counts) < command.MaxErrorCodes {
		o.counts[strings.Clone(e.Code)] += uint64(e.Count)
	}
}

func (o *otherCodes) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.counts = nil
}

// breakDown moves the errors with known codes from counts[otherError] to entries of their own.
func (o *otherCodes) breakDown(counts map[string]uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for code, n := range o.counts {
		counts[code] = n
		counts[otherError] = sinceReset(counts[otherError], n)
	}
	if counts[otherError] == 0 {
		delete(counts, otherError)
	}
}

// clientCounters accumulates a client's statistics, so that the server's shared counters are
// updated once for several requests.
type clientCounters struct {
	command  *command.Command // the command of the last request; nil if it was unknown
	stats    *commandStats    // the server's counters for command; nil before the first request
	repeated int64            // consecutive requests of command that are not yet added to stats
	queued   int64            // how many of those requests were only queued in a transaction
	read     int64            // the input bytes already added to the server's counter
	// internal is set if the client carries out another client's command, such as MIGRATE. Its own
	// commands and errors are then neither counted nor logged.
	internal bool

	published atomic.Pointer[command.Command] // the value of command at the last flush, for CLIENT LIST
	running   atomic.Pointer[command.Command] // a script or slow command that has no reply yet, or nil
	database  atomic.Int64                    // the selected database at the last flush, for CLIENT LIST
}

func (t *clientCounters) request(n *serverCounters, cmd *command.Command) {
	if t.stats == nil || cmd != t.command {
		t.flushCommands()
		t.command = cmd
		t.stats = n.commands[cmd]
	}
	t.repeated++
}

// statsOf returns the counters of a command. It avoids the map lookup for the command of the last
// request.
func (t *clientCounters) statsOf(n *serverCounters, cmd *command.Command) *commandStats {
	if cmd == t.command {
		return t.stats
	}
	return n.commands[cmd]
}

func (t *clientCounters) flushCommands() {
	if t.internal {
		t.repeated, t.queued = 0, 0
	}
	if t.repeated > 0 {
		t.stats.requests.Add(t.repeated)
		t.repeated = 0
	}
	if t.queued > 0 {
		t.stats.indirect.Add(-t.queued)
		t.queued = 0
	}
}

// flush adds the client's statistics to the server's counters. read is the total number of bytes
// received from the client. Unchanged counters are not written, because all event loops share them.
func (t *clientCounters) flush(n *serverCounters, session *keyspace.Session, read int64) {
	t.flushCommands()
	if t.published.Load() != t.command {
		t.published.Store(t.command)
	}
	if index := int64(session.Database().Index); t.database.Load() != index {
		t.database.Store(index)
	}
	if session.Hits > 0 {
		n.hits.Add(session.Hits)
	}
	if session.Misses > 0 {
		n.misses.Add(session.Misses)
	}
	session.Hits, session.Misses = 0, 0
	if read != t.read {
		n.in.Add(read - t.read)
		t.read = read
	}
}

// Status returns counters and current values. It may be called concurrently, whether or not
// Run is running.
func (s *Server) Status() *cache.RespStatus {
	st := s.totals()
	st.Commands = make(map[string]uint64, len(s.counts.commands))
	for cmd, stats := range s.counts.commands {
		name := unknownCommand
		if cmd != nil {
			name = strings.ToLower(cmd.Name)
		}
		st.Commands[name] = uint64(stats.requests.Load())
	}
	st.Errors = make(map[string]uint64, len(s.counts.errors))
	for code, counter := range s.counts.errors {
		st.Errors[code] = uint64(counter.Load())
	}
	return st
}

// totals returns the status without the per-command and per-error maps, which take a hundred times
// as long to build as the rest.
func (s *Server) totals() *cache.RespStatus {
	n := &s.counts
	load := func(v *atomic.Int64) uint64 { return uint64(v.Load()) }
	st := &cache.RespStatus{
		MaxClients:  s.maxClients(),
		Connections: load(&n.connections),
		Refused:     load(&n.refused),
		Slow:        load(&n.slow),
		Protocol:    load(&n.protocol),
		Over:        load(&n.over),
		Hits:        load(&n.hits),
		Misses:      load(&n.misses),
		In:          load(&n.in),
		Out:         load(&n.out),
	}
	s.mu.Lock()
	st.Clients = len(s.clients)
	s.describeAdmissionLocked(st)
	s.mu.Unlock()
	s.tracking.report(st)
	st.Channels, st.Patterns = s.subscribers.count()
	return st
}

// A baseline holds the counters at the last CONFIG RESETSTAT, which INFO subtracts. The counters
// themselves keep running, so that clients cannot reset what monitoring systems read.
type baseline struct {
	cache.RespStatus
	requests uint64 // the sum of Commands
	removalCounts
	denials            map[string]int64 // by the kind of the ACL denial
	saves, compactions uint64
}

// removalCounts counts the keys and hash fields that were removed without a client's request.
type removalCounts struct{ expired, evicted, expiredFields uint64 }

// removals returns the totals of all regions, and the number of hashes that have a field with a TTL.
func (s *Server) removals() (all removalCounts, timedHashes int) {
	for _, region := range s.space.Regions() {
		expired, evicted := region.Gone()
		hashes, fields := region.FieldStats()
		all.expired += expired
		all.evicted += evicted
		all.expiredFields += fields
		timedHashes += hashes
	}
	return all, timedHashes
}

// sinceReset subtracts the baseline from a counter that may have been read before the reset.
func sinceReset(counter, atReset uint64) uint64 { return counter - min(counter, atReset) }

// baseline returns the counters at the last reset. Call it before reading the current counters, so
// that no difference is negative.
func (s *Server) baseline() *baseline { return cmp.Or(s.statsReset.Load(), &noBaseline) }

var noBaseline baseline

func (s *Server) resetStats() {
	st := s.Status()
	from := &baseline{RespStatus: *st, requests: total(st.Commands), denials: map[string]int64{}}
	from.removalCounts, _ = s.removals()
	for _, kind := range []string{"auth", "command", "key", "channel", "database"} {
		from.denials[kind] = s.users.denials.Count(kind)
	}
	files := (&infoReport{server: s}).persistence()
	from.saves, from.compactions = uint64(files.Saves), uint64(files.Compactions)
	s.statsReset.Store(from)
	for _, stats := range s.counts.commands {
		stats.reset()
	}
	s.counts.otherCodes.reset()
}

// rates holds the per-second rates over the last housekeeping interval.
type rates struct {
	commands, in, out rate
	updated           time.Duration // the server's uptime at the last update; used only by the housekeeper
}

type rate struct {
	total     int64 // the counter's value at the last update; used only by the housekeeper
	perSecond atomic.Int64
}

func (r *rates) update(n *serverCounters, now time.Duration) {
	seconds := (now - r.updated).Seconds()
	if seconds <= 0 {
		return
	}
	r.updated = now
	r.commands.update(n.requests(), seconds)
	r.in.update(n.in.Load(), seconds)
	r.out.update(n.out.Load(), seconds)
}

func (r *rate) update(total int64, seconds float64) {
	r.perSecond.Store(int64(math.Round(float64(total-r.total) / seconds)))
	r.total = total
}

// CommandRate returns how many requests arrived in the last second.
func (s *Server) CommandRate() int64 { return s.rates.commands.perSecond.Load() }

// errorsSinceReset returns the number of error replies by code since the last CONFIG RESETSTAT,
// omitting zeros.
func (s *Server) errorsSinceReset() map[string]uint64 {
	from, counts := s.baseline(), map[string]uint64{}
	for code, counter := range s.counts.errors {
		if n := uint64(counter.Load()) - from.Errors[code]; n > 0 {
			counts[code] = n
		}
	}
	s.counts.otherCodes.breakDown(counts)
	return counts
}
