// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// A SlowCommand is an entry of the slow log.
type SlowCommand struct {
	ID         int64
	At         time.Time
	Took       time.Duration
	Words      []string // shortened, and without passwords
	Addr, Name string   // the client's address and name
}

// The limits of an entry are the same as in Redis.
const (
	maxSlowWords     = 32
	maxSlowWordBytes = 128
	// maxSlowLogBytes limits the size of the log, regardless of slowlog-max-len.
	maxSlowLogBytes = 4 << 20
)

// A slowLog holds the latest commands that took at least a threshold.
type slowLog struct {
	micros atomic.Int64 // the threshold in microseconds; if negative, nothing is logged
	length atomic.Int64

	mu      sync.Mutex    // guards the fields below; no lock is taken under it
	entries []SlowCommand // the oldest first
	bytes   int           // the total size of entries
	nextID  int64
}

func (l *slowLog) wants(took time.Duration) bool {
	micros := l.micros.Load()
	return micros >= 0 && took.Microseconds() >= micros
}

// precise reports whether the threshold is so low that each request must be timed separately.
func (l *slowLog) precise() bool { return l.wants(preciseBelow - time.Microsecond) }

func (l *slowLog) add(c *client, cmd *command.Command, args [][]byte, took time.Duration) {
	e := SlowCommand{At: time.Now(), Took: took, Words: slowWords(cmd.Redacted(args)), Addr: c.String(), Name: c.name.String()}
	l.mu.Lock()
	defer l.mu.Unlock()
	e.ID = l.nextID
	l.nextID++
	l.entries = append(l.entries, e)
	l.bytes += e.size()
	l.trimLocked()
}

func slowWords(args [][]byte) []string {
	words := make([]string, min(len(args), maxSlowWords))
	for i := range words {
		words[i] = shortened(args[i], maxSlowWordBytes)
	}
	if len(args) > maxSlowWords {
		words[maxSlowWords-1] = moreArguments(len(args) - maxSlowWords + 1)
	}
	return words
}

func shortened(word []byte, most int) string {
	if len(word) <= most {
		return string(word)
	}
	return fmt.Sprintf("%s... (%d more bytes)", word[:most], len(word)-most)
}

func moreArguments(n int) string { return fmt.Sprintf("... (%d more arguments)", n) }

func (e *SlowCommand) size() int {
	const entry, header = 128, 16
	n := entry + len(e.Addr) + len(e.Name)
	for _, word := range e.Words {
		n += header + len(word)
	}
	return n
}

func (l *slowLog) trimLocked() {
	for int64(len(l.entries)) > l.length.Load() || l.bytes > maxSlowLogBytes {
		l.bytes -= l.entries[0].size()
		l.entries[0] = SlowCommand{}
		l.entries = l.entries[1:]
	}
}

func (l *slowLog) setLength(n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.length.Store(n)
	l.trimLocked()
}

func (l *slowLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries, l.bytes = nil, 0
}

func (l *slowLog) len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

// SlowCommands returns the latest n entries of the slow log, the newest first.
func (s *Server) SlowCommands(n int) []SlowCommand {
	l := &s.slowLog
	l.mu.Lock()
	defer l.mu.Unlock()
	latest := slices.Clone(l.entries[max(len(l.entries)-n, 0):])
	slices.Reverse(latest)
	return latest
}

func runSlowLog(s *Server, w *wire.Writer, args [][]byte) error {
	switch sub := args[1]; {
	case wire.IsWord(sub, "get") && len(args) <= 3:
		return writeSlowLog(s, w, args[2:])
	case wire.IsWord(sub, "len") && len(args) == 2:
		w.Int(int64(s.slowLog.len()))
	case wire.IsWord(sub, "reset") && len(args) == 2:
		s.slowLog.reset()
		w.OK()
	default:
		return command.ErrSubcommand
	}
	return nil
}

func writeSlowLog(s *Server, w *wire.Writer, count [][]byte) error {
	n := int64(10)
	if len(count) == 1 {
		var ok bool
		n, ok = wire.ParseInt(count[0])
		if !ok || n < -1 {
			return wire.Error("ERR count should be greater than or equal to -1")
		}
	}
	if n == -1 || n > maxSlowLogBytes {
		n = maxSlowLogBytes // more entries than the log can hold
	}
	entries := s.SlowCommands(int(n))
	w.Array(len(entries))
	for _, e := range entries {
		w.Array(6)
		w.Int(e.ID)
		w.Int(e.At.Unix())
		w.Int(e.Took.Microseconds())
		w.Bulks(e.Words)
		w.Bulk(e.Addr)
		w.Bulk(e.Name)
	}
	return nil
}
