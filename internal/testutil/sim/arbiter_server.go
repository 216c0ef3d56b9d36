// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/internal/db/replication/arbiter"
)

// The faults of a host's path to the SQL server.
const (
	sqlDown     = "down"      // requests fail at once
	sqlHanging  = "hanging"   // requests get no answer
	sqlSlow     = "slow"      // each way takes up to a second
	sqlReadOnly = "read-only" // swaps fail
	sqlDoubtful = "doubtful"  // most swaps fail or hang, and half of these are committed
	sqlLate     = "late"      // most swaps fail or hang, and are committed up to maxLateCommit later
	sqlPooler   = "pooler"    // a third of the requests find their connection closed or dead
	sqlStale    = "stale"     // reads go to a replica that is one write behind
	sqlCopy     = "copy"      // the host reaches its own copy of the server, which has another identity
	sqlClone    = "clone"     // the host reaches its own copy of the server, which has the same identity
)

const maxLateCommit = 6 * time.Second

var errSQL = errors.New("the simulated SQL server has failed")

// An sqlServer simulates the server that holds the arbiter's row, and each host's path to it. It
// has no goroutine: every access first executes the swaps that have arrived in the meantime.
type sqlServer struct {
	mu       sync.Mutex
	random   *rand.Rand
	row      arbiter.Row
	paths    [MaxNodes + 1]sqlPath
	inFlight []*sqlSwap // by time of arrival
	commits  []*sqlSwap // every swap that has changed row, including those that were lost later
	servers  int        // the number of identities so far
}

// An sqlPath is the state of one host's access to the server.
type sqlPath struct {
	faults []string
	ownRow *arbiter.Row // the row in the host's own copy of the server, or nil
	// The host cannot reach the server until these processes have written to it; see sqlServer.restore.
	awaited    []*incarnation
	restoredAt time.Time
}

func (p *sqlPath) has(fault string) bool { return slices.Contains(p.faults, fault) }

// An sqlSwap is one call of Store.Swap.
type sqlSwap struct {
	from          *incarnation
	old           arbiter.Row
	value         string
	sent, arrives time.Time
	swapped       bool
	err           error
	acknowledged  bool // the caller has learned that the swap was committed
}

func newSQLServer(seed uint64) *sqlServer {
	s := &sqlServer{random: rand.New(rand.NewPCG(seed, 0x5a1))}
	s.row.Server = s.newIdentity()
	return s
}

func (s *sqlServer) newIdentity() string {
	s.servers++
	return fmt.Sprint("server", s.servers)
}

// do executes the swaps that have arrived, and then calls f under the lock.
func (s *sqlServer) do(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.inFlight) > 0 && !s.inFlight[0].arrives.After(time.Now()) {
		s.execute(s.inFlight[0])
		s.inFlight = s.inFlight[1:]
	}
	f()
	// Nobody can win a token from a missing row or from another server's row, and no host writes such a row alone.
	if !strings.Contains(s.row.Value, strconv.Quote(s.row.Server)) {
		for i := range s.paths {
			s.paths[i].awaited = nil
		}
	}
}

func (s *sqlServer) execute(w *sqlSwap) {
	path := &s.paths[w.from.host]
	row := cmp.Or(path.ownRow, &s.row)
	if path.has(sqlReadOnly) || len(path.awaited) > 0 {
		w.err = errSQL
		return
	}
	if *row != w.old {
		return
	}
	row.Value, w.swapped = w.value, true
	if path.ownRow != nil {
		return
	}
	s.commits = append(s.commits, w)
	for i := range s.paths {
		if p := &s.paths[i]; w.sent.After(p.restoredAt) {
			p.awaited = slices.DeleteFunc(p.awaited, func(l *incarnation) bool { return l == w.from })
		}
	}
}

// valueWithout returns the row's value before the last lost commits.
func (s *sqlServer) valueWithout(lost int) string {
	if lost >= len(s.commits) {
		return ""
	}
	return s.commits[len(s.commits)-1-lost].value
}

// failOver promotes a replica that lacks the last lost commits.
func (s *sqlServer) failOver(lost int) {
	s.row = arbiter.Row{Value: s.valueWithout(lost), Server: s.newIdentity()}
}

// restore sets the server back by at least lost commits, and keeps its identity.
//
// It avoids the case that package arbiter cannot detect. If a host loses none of its acknowledged
// commits while the other host loses a commit, which may be a claim, then the first host cannot
// reach the server until the other host's process has written again.
func (s *sqlServer) restore(lost int) {
	var unaware [3]bool // by host
	var lastWriter [3]*incarnation
	for lost = min(lost, len(s.commits)); ; lost++ {
		unaware = [3]bool{1: true, 2: true}
		for _, w := range s.commits[len(s.commits)-lost:] {
			lastWriter[w.from.host] = w.from
			unaware[w.from.host] = unaware[w.from.host] && !w.acknowledged
		}
		// Use an older backup if the hosts would wait for each other.
		if !unaware[1] || !unaware[2] || slices.Contains(lastWriter[1:], nil) || lost == len(s.commits) {
			break
		}
	}
	s.row.Value = s.valueWithout(lost)
	for host := 1; host <= 2; host++ {
		writer, path := lastWriter[3-host], &s.paths[host]
		if unaware[host] && writer != nil && s.row.Value != "" {
			path.awaited, path.restoredAt = append(path.awaited, writer), time.Now()
		}
	}
}

// An sqlClient is the arbiter.Store of one process.
type sqlClient struct {
	server *sqlServer
	life   *incarnation
}

// connect returns the time that a request and its answer each take, or the error of a request that
// does not reach the server.
func (c *sqlClient) connect(ctx context.Context) (oneWay time.Duration, err error) {
	s, hangs := c.server, false
	s.do(func() {
		path := &s.paths[c.life.host]
		oneWay = time.Duration(1 + s.random.Int64N(int64(maxDelay)))
		if path.has(sqlSlow) {
			oneWay *= time.Second / maxDelay
		}
		dropped := path.has(sqlPooler) && s.random.IntN(3) == 0
		hangs = path.has(sqlHanging) || (dropped && s.random.IntN(2) == 0)
		if hangs || dropped || path.has(sqlDown) || len(path.awaited) > 0 || c.life.out.dead.Load() {
			err = errSQL
		}
	})
	if hangs {
		<-ctx.Done()
	}
	return oneWay, cmp.Or(ctx.Err(), err)
}

func (c *sqlClient) Read(ctx context.Context) (row arbiter.Row, err error) {
	oneWay, err := c.connect(ctx)
	if err != nil {
		return row, err
	}
	if err := sleepWithin(ctx, oneWay); err != nil {
		return row, err
	}
	s := c.server
	s.do(func() {
		path := &s.paths[c.life.host]
		row = *cmp.Or(path.ownRow, &s.row)
		if path.has(sqlStale) {
			row.Value = s.valueWithout(1)
		}
	})
	return row, sleepWithin(ctx, oneWay)
}

func (c *sqlClient) Swap(ctx context.Context, old arbiter.Row, value string) (swapped bool, err error) {
	oneWay, err := c.connect(ctx)
	if err != nil {
		return false, err
	}
	s, answered, hangs := c.server, true, false
	w := &sqlSwap{from: c.life, old: old, value: value, sent: time.Now(), arrives: time.Now().Add(oneWay)}
	s.do(func() {
		path := &s.paths[c.life.host]
		if (path.has(sqlDoubtful) || path.has(sqlLate)) && s.random.IntN(4) > 0 {
			answered, hangs = false, s.random.IntN(2) == 0
		}
		switch {
		case answered:
		case path.has(sqlLate):
			w.arrives = w.arrives.Add(time.Duration(s.random.Int64N(int64(maxLateCommit))))
		case s.random.IntN(2) == 0:
			return
		}
		s.inFlight = append(s.inFlight, w)
		slices.SortStableFunc(s.inFlight, func(a, b *sqlSwap) int { return a.arrives.Compare(b.arrives) })
	})
	if hangs {
		<-ctx.Done()
	}
	if err := sleepWithin(ctx, 2*oneWay); err != nil || !answered {
		return false, cmp.Or(err, errSQL)
	}
	s.do(func() { swapped, err, w.acknowledged = w.swapped, w.err, w.swapped })
	return swapped, err
}

// sleepWithin sleeps for d, or returns the error of ctx when ctx ends.
func sleepWithin(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}
