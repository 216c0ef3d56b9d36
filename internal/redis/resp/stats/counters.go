// SPDX-License-Identifier: Apache-2.0

// Package stats records what the commands of a Redis server cost: counters and histograms for INFO, the
// slow log, and the latency monitor. It implements SLOWLOG and LATENCY.
//
// A command is measured on the host that runs it (command.Meter), and recorded on the client's host. Its time
// includes generating a streamed reply, but no waiting. Waits are LATENCY events of their own (keyspace.Wait).
// The number of calls does not depend on any measurement: a request is counted when it is dispatched, however
// often it is sent or run. Subcommands are counted under their command, and the commands of a script under
// EVAL. The slow log shows requests only in the form that Command.Redacted returns.
package stats

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/setting"
)

// A Server holds the measurements of a server. The set of counters is fixed at startup, except for
// a bounded number of error codes, so clients cannot make it grow.
type Server struct {
	// These are the counters of the same names in cache.RespStatus.
	Connections, Refused, Slow, Protocol, Over atomic.Int64

	SlowLog SlowLog
	latency latencyMonitor
	waitLog waitLog
	rates   rates

	table *command.Table

	stripes []stripe
	indexes map[*command.Command]int // each command's index in stripe.commands; the nil key is for unknown commands
	errors  errorCounts
}

// A stripe holds one event loop's part of the counters that every request changes. If all loops changed the
// same counters, their cores would take turns at owning that memory. A figure is the sum over all stripes.
type stripe struct {
	hits, misses, in, out atomic.Int64
	commands              []commandStats
	_                     [64]byte // keeps the counters of two stripes in different cache lines
}

// maxStripes bounds the memory of the counters. Further loops share stripes.
const maxStripes = 16

// sum adds up a counter of all stripes.
func (n *Server) sum(counter func(*stripe) *atomic.Int64) (total int64) {
	for i := range n.stripes {
		total += counter(&n.stripes[i]).Load()
	}
	return total
}

func (n *Server) bytesIn() int64  { return n.sum(func(s *stripe) *atomic.Int64 { return &s.in }) }
func (n *Server) bytesOut() int64 { return n.sum(func(s *stripe) *atomic.Int64 { return &s.out }) }

// statsOf returns the counters of a command in all stripes.
func (n *Server) statsOf(cmd *command.Command) stripedStats {
	return stripedStats{n.stripes, n.indexes[cmd]}
}

// errorCodes lists the error codes (the first word of an error reply) that have their own counter in
// cache.RespStatus. The first stands for all other codes.
var errorCodes = [...]string{otherError, "BUSY", "BUSYGROUP", "CLUSTERDOWN", "ERR", "EXECABORT", "INDOUBT", "LOADING", "MISCONF", "NOAUTH", "NOGROUP", "NOPERM", "NOPROTO",
	"NOREPLICAS", "NOSCRIPT", "NOTBUSY", "OOM", "READONLY", "UNBLOCKED", "UNKILLABLE", "WRONGPASS", "WRONGTYPE"}

// Names for commands and errors that have no counter of their own.
const (
	unknownCommand = "unknown"
	otherError     = "other"
)

// New returns the counters for the commands of a table, for a server with the given number of event loops.
func New(t *command.Table, loops int) *Server {
	n := &Server{table: t, stripes: make([]stripe, min(loops, maxStripes))}
	for i := range n.stripes {
		n.stripes[i].commands = make([]commandStats, 1+len(t.All()))
	}
	n.indexes = map[*command.Command]int{nil: 0}
	for i, cmd := range t.All() {
		n.indexes[cmd] = 1 + i
		if cmd.Keyless != nil {
			n.indexes[cmd.Keyless] = 1 + i
		}
	}
	n.errors.sinceReset = map[string]*uint64{}
	return n
}

// ApplySetting takes over a changed setting, if it concerns the slow log or the latency monitor.
func (n *Server) ApplySetting(row *setting.Setting, v setting.Value) {
	switch row {
	case setting.SlowMicros:
		n.SlowLog.Micros.Store(v.Number)
	case setting.SlowLength:
		n.SlowLog.setLength(v.Number)
	case setting.SpikeMillis:
		n.latency.millis.Store(v.Number)
	}
}

// Requests returns the total number of requests.
func (n *Server) Requests() (sum int64) {
	for stats := range n.allStats {
		sum += stats.requests.Load()
	}
	return sum
}

// allStats yields the counters of every command in every stripe.
func (n *Server) allStats(yield func(*commandStats) bool) {
	for i := range n.stripes {
		for j := range n.stripes[i].commands {
			if !yield(&n.stripes[i].commands[j]) {
				return
			}
		}
	}
}

// errorCounts counts error replies by their code.
type errorCounts struct {
	mu    sync.Mutex              // guards the fields below; no lock is taken under it
	total [len(errorCodes)]uint64 // since the start, for cache.RespStatus
	// sinceReset is for INFO. It also has entries for the first command.MaxErrorCodes codes that are not
	// in errorCodes, and otherCodes is their number.
	sinceReset map[string]*uint64
	otherCodes int
}

// CountErrors counts error replies to the client.
func (t *Client) CountErrors(e command.ErrorCount) {
	if !t.Internal {
		t.Server.errors.add(e.Code, uint64(e.Count))
	}
}

func (c *errorCounts) add(code string, count uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	listed := slices.Index(errorCodes[:], code)
	c.total[max(listed, 0)] += count
	if listed < 0 && c.sinceReset[code] == nil {
		// The code comes from a script, and becomes part of a field name in INFO.
		unsafe := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune("#:,=", r) }
		if code == "" || strings.ContainsFunc(code, unsafe) || c.otherCodes == command.MaxErrorCodes {
			code = otherError
		} else {
			c.otherCodes++
		}
	}
	if c.sinceReset[code] == nil {
		c.sinceReset[strings.Clone(code)] = new(uint64)
	}
	*c.sinceReset[code] += count
}

// Errors returns the number of error replies by code since the last CONFIG RESETSTAT.
func (n *Server) Errors() map[string]uint64 {
	n.errors.mu.Lock()
	defer n.errors.mu.Unlock()
	counts := map[string]uint64{}
	for code, count := range n.errors.sinceReset {
		counts[code] = *count
	}
	return counts
}

// A Client accumulates the statistics of one connection, so that the shared counters of its Server are
// updated once for several requests.
type Client struct {
	Server *Server
	// Internal is set if the client carries out another client's command, such as MIGRATE. Its own
	// commands and errors are then neither counted nor logged.
	Internal bool

	Command  *command.Command // the command of the last request; nil if it was unknown
	Repeated int64            // consecutive requests of Command that are not yet added to stats
	Queued   int64            // how many of those requests were only queued in a transaction
	Reads    int64            // the hits and misses that Flush has counted
	stats    *commandStats    // the server's counters for Command; nil before the first request
	read     int64            // the input bytes already added to the server's counter
	stripe   atomic.Int32     // the index of the client's stripe; atomic because CountOutput reads it
}

// UseLoop makes the client use the counters of the event loop with the given number.
func (t *Client) UseLoop(number int) {
	if index := int32(number % len(t.Server.stripes)); index != t.stripe.Load() {
		t.stripe.Store(index)
		if t.stats != nil {
			t.stats = t.statsOf(t.Command)
		}
	}
}

func (t *Client) ownStripe() *stripe { return &t.Server.stripes[t.stripe.Load()] }

func (t *Client) statsOf(cmd *command.Command) *commandStats {
	return &t.ownStripe().commands[t.Server.indexes[cmd]]
}

// CountOutput counts bytes that are sent to the client. It may be called on any goroutine.
func (t *Client) CountOutput(bytes int) { t.ownStripe().out.Add(int64(bytes)) }

// CountRequest counts a request. cmd is nil if its command is unknown.
func (t *Client) CountRequest(cmd *command.Command) {
	if t.stats == nil || cmd != t.Command {
		t.flushCommands()
		t.Command = cmd
		t.stats = t.statsOf(cmd)
	}
	t.Repeated++
}

// CountRejection records that the last request was refused before it ran.
func (t *Client) CountRejection() { t.stats.rejected.Add(1) }

// Record is Server.Record for the goroutine that runs the client's requests. It avoids the map lookup for the
// command of the last request.
func (t *Client) Record(sample *command.Sample, addr fmt.Stringer, name string) {
	switch {
	case t.Internal:
	case sample.Command == t.Command:
		t.Server.record(t.stats, sample, addr, name)
	default:
		t.Server.record(t.statsOf(sample.Command), sample, addr, name)
	}
}

// Record adds a sample of a command to the statistics, the slow log and the latency monitor. addr and name
// identify the client.
func (n *Server) Record(sample *command.Sample, addr fmt.Stringer, name string) {
	n.record(&n.stripes[0].commands[n.indexes[sample.Command]], sample, addr, name)
}

func (n *Server) record(stats *commandStats, sample *command.Sample, addr fmt.Stringer, name string) {
	stats.add(sample)
	if sample.Untimed || sample.Count == 0 {
		return
	}
	// As in Redis, the slow log shows the commands of a transaction instead of EXEC.
	identified := sample.Args != nil || sample.Summary != nil
	if identified && n.SlowLog.Wants(sample.Took) && !sample.Command.Has(command.Executes) {
		n.SlowLog.add(sample, addr.String(), name)
	}
	// The total of many brief commands in a script is no spike. A slow lap of a pipeline is one, although
	// it is not known which of its commands was held up.
	if (sample.Count == 1 || !sample.Nested) && n.latency.wants(sample.Took) {
		n.latency.add(commandEvent(sample.Command), sample.Took)
	}
}

func (t *Client) flushCommands() {
	if t.Internal {
		t.Repeated, t.Queued = 0, 0
	}
	if t.Repeated > 0 {
		t.stats.requests.Add(t.Repeated)
		t.Repeated = 0
	}
	if t.Queued > 0 {
		t.stats.indirect.Add(-t.Queued)
		t.Queued = 0
	}
}

// Flush adds the client's statistics to the server's counters. read is the total number of bytes
// received from the client.
func (t *Client) Flush(session *keyspace.Session, read int64) {
	n := t.ownStripe()
	t.flushCommands()
	if session.Hits > 0 {
		n.hits.Add(session.Hits)
	}
	if session.Misses > 0 {
		n.misses.Add(session.Misses)
	}
	t.Reads += session.Hits + session.Misses
	session.Hits, session.Misses = 0, 0
	if read != t.read {
		n.in.Add(read - t.read)
		t.read = read
	}
}

// Totals returns a status with the counters that are not per command or per error.
func (n *Server) Totals() *cache.RespStatus {
	load := func(v *atomic.Int64) uint64 { return uint64(v.Load()) }
	return &cache.RespStatus{
		Connections: load(&n.Connections),
		Refused:     load(&n.Refused),
		Slow:        load(&n.Slow),
		Protocol:    load(&n.Protocol),
		Over:        load(&n.Over),
		Hits:        uint64(n.sum(func(s *stripe) *atomic.Int64 { return &s.hits })),
		Misses:      uint64(n.sum(func(s *stripe) *atomic.Int64 { return &s.misses })),
		In:          uint64(n.bytesIn()),
		Out:         uint64(n.bytesOut()),
	}
}

// AddDetails adds the counters per command and per error to a status. They take a hundred times as long
// to collect as the totals.
func (n *Server) AddDetails(st *cache.RespStatus) {
	st.Commands = make(map[string]uint64, len(n.indexes))
	for cmd := range n.indexes {
		name := unknownCommand
		if cmd != nil {
			name = strings.ToLower(cmd.Name)
		}
		st.Commands[name] = uint64(n.statsOf(cmd).totals().requests)
	}
	st.Errors = make(map[string]uint64, len(errorCodes))
	n.errors.mu.Lock()
	defer n.errors.mu.Unlock()
	for i, code := range errorCodes {
		st.Errors[code] = n.errors.total[i]
	}
}

// Reset clears what INFO shows of commands and errors, for CONFIG RESETSTAT. The counters of cache.RespStatus keep
// running.
func (n *Server) Reset() {
	for stats := range n.allStats {
		stats.reset()
	}
	n.errors.mu.Lock()
	defer n.errors.mu.Unlock()
	clear(n.errors.sinceReset)
	n.errors.otherCodes = 0
}

// rates holds the per-second rates over the last housekeeping interval.
type rates struct {
	commands, in, out rate
	updated           time.Duration // the server's uptime at the last update; used only by UpdateRates
}

type rate struct {
	total     int64 // the counter's value at the last update; used only by UpdateRates
	perSecond atomic.Int64
}

// Rates returns the requests, and the bytes received and sent, in the last second.
func (n *Server) Rates() (requests, in, out int64) {
	return n.rates.commands.perSecond.Load(), n.rates.in.perSecond.Load(), n.rates.out.perSecond.Load()
}

// UpdateRates must be called once a second, by one goroutine, with the server's uptime.
func (n *Server) UpdateRates(now time.Duration) {
	r := &n.rates
	seconds := (now - r.updated).Seconds()
	if seconds <= 0 {
		return
	}
	r.updated = now
	r.commands.update(n.Requests(), seconds)
	r.in.update(n.bytesIn(), seconds)
	r.out.update(n.bytesOut(), seconds)
}

func (r *rate) update(total int64, seconds float64) {
	r.perSecond.Store(int64(math.Round(float64(total-r.total) / seconds)))
	r.total = total
}
