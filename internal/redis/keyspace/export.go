// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"encoding/binary"
	"math"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/cmdlock"
	"lateral/internal/redis/wire"
)

// An Export is the data that the primary needs to run a request on behalf of this host: this host's
// database map, and the keys that the request uses in regions that are not ordered. The primary
// builds an OriginKeyspace from it and runs the request. It returns either the keys that were
// missing from the Export, or the writes to make to those regions.
//
// While an Export is active, no other session on this host uses a region that is not ordered. The
// command lock cannot provide this exclusion, because it is needed to apply the primary's log.
// Writes by peers and other APIs are not excluded, and merge with the request's writes.
type Export struct {
	session *Session
	// keys holds the keys to send. An empty name means the list of all key names in the region.
	keys  map[Key]bool
	ended chan struct{}
}

// BeginExport starts an Export. It waits until a primary is reachable and any other Export has
// ended. The caller must call End, even after an error.
func BeginExport(s *Session) (*Export, error) {
	defer s.Stopwatch.BeginWait(WaitPrimary).End()
	s.MayWait()
	s.WritePermit.Release()
	// The export describes only open databases, and the primary needs the selected one's settings.
	if s.InVacant() {
		s.OpenSelected()
	}
	s.space.OpenUsed()
	x := &Export{session: s, keys: map[Key]bool{}, ended: make(chan struct{})}
	return x, x.reserve()
}

// primaryCheckValidity is how long Export.reserve assumes that the primary is still reachable after
// it has replied.
const primaryCheckValidity = 100 * time.Millisecond

// reserve makes x the active Export. From then on, other sessions must wait before they use a
// region that is not ordered. Those sessions need no primary and must not be stalled while there is
// none, so reserve first checks that the primary is reachable.
func (x *Export) reserve() error {
	k, primary := x.session.space, x.session.WritePermit.replicator
	if k.Regions().Ordered() || k.export.Load() == x {
		return nil
	}
	var reached time.Time
	for reserved := false; !reserved; reserved = k.export.CompareAndSwap(nil, x) {
		if other := k.export.Load(); other != nil {
			<-other.ended
		}
		if primary == nil || time.Since(reached) < primaryCheckValidity {
			continue
		}
		if err := primary.Calls.Reach(x.session.ctx); err != nil {
			return err
		}
		reached = time.Now()
	}
	// Wait for commands that are already running, because they checked for an Export before this
	// one was active.
	k.WithCommandLock(func() {})
	return nil
}

// End ends the Export and unblocks the other sessions.
func (x *Export) End() {
	k := x.session.space
	k.export.CompareAndSwap(x, nil)
	close(x.ended)
	k.RetryPostponed()
}

// yieldToExport is called with the command lock held. If the session might use a region that
// another session's Export has reserved, it releases the lock, waits for the Export to end, and
// returns true.
func yieldToExport(s *Session, access cmdlock.Access) (yielded bool) {
	x := s.space.export.Load()
	switch {
	case x == nil, x.session == s:
		return false
	case access == cmdlock.Exclusive:
		s.space.commandLock.Unlock()
	// A session whose database has only ordered regions need not wait. It cannot switch to a
	// reserved region unchecked, because SELECT releases the lock and the next command checks
	// again.
	case s.selected.db.Regions.Ordered():
		return false
	default:
		s.space.commandLock.RUnlock()
	}
	defer s.Stopwatch.BeginWait(WaitLock).End()
	s.MayWait()
	<-x.ended
	return true
}

// Add adds a key to the Export. Keys of ordered regions are skipped, because the primary has them.
func (x *Export) Add(k Key) {
	if !k.Region.Ordered && len(k.Name) <= cache.MaxKey {
		x.keys[k] = true
	}
}

// AddMissing adds the keys that the primary reported with OriginKeyspace.Missing.
func (x *Export) AddMissing(missing string) error {
	in := valuecodec.Reader{Rest: missing}
	for in.Rest != "" {
		k := x.session.space.readKey(&in)
		if in.Bad == "" {
			x.Add(k)
		}
	}
	if err := commandcodec.ReadError(&in); err != nil {
		return err
	}
	// Decoding the keys may have opened the first region that is not ordered, which must be
	// reserved now.
	return x.reserve()
}

// Encode reads the exported keys and encodes the Export, for Keyspace.OriginKeyspace on the
// primary.
func (x *Export) Encode() (b []byte, err error) {
	space := x.session.space
	b = appendMap(b, space.config.Map, space.config.OnDemand)
	regions := space.Regions()
	b = binary.AppendUvarint(b, uint64(len(regions)))
	for _, r := range regions {
		b = appendSettings(b, r)
	}
	for k := range x.keys {
		b, err = x.appendContent(k.append(b), k)
		if err != nil {
			return nil, err
		}
		if limit := space.config.FetchLimit(); len(b) > limit {
			return nil, wire.OverLimit("its keys outside ordered regions exceed the %d MiB that can be sent to the primary", limit>>20)
		}
	}
	return b, nil
}

// appendContent appends the element stored at k, or all key names of the region if k has no name.
func (x *Export) appendContent(b []byte, k Key) ([]byte, error) {
	ctx := x.session.ctx
	if err := k.Region.AwaitLoaded(ctx); err != nil {
		return nil, err
	}
	if k.Name != "" {
		r := search(ctx, k.Clone(), cache.Application)
		return commandcodec.AppendElement(append(b, commandcodec.Flag(r.found)), r.element), r.err
	}
	var position uint64
	for more := true; more; more = position != 0 {
		var names []string
		names, position = k.Region.Scan(position, math.MaxInt)
		for _, name := range names {
			b = valuecodec.AppendText(b, name)
		}
	}
	return valuecodec.AppendText(b, ""), nil
}

// Commit applies the writes that the primary returned from OriginKeyspace.Writes, as one
// transaction. It calls beforeEnd after the writes, while it still holds the command lock.
func (x *Export) Commit(writes string, beforeEnd func()) error {
	s := x.session
	var d writeBuffer
	in := valuecodec.Reader{Rest: writes}
	for in.Rest != "" {
		d.steps = append(d.steps, s.space.readStep(&in))
	}
	if err := commandcodec.ReadError(&in); err != nil {
		return err
	}
	s.Lock()
	s.atomic = true
	defer s.Transaction().end()
	err := d.commit(s, false)
	beforeEnd()
	return err
}
