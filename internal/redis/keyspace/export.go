// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"encoding/binary"
	"math"
	"time"

	"lateral/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/cmdlock"
	"lateral/internal/redis/wire"
)

// An Export is what the primary needs of this member to run a request as if it were here: the map of
// databases, and those keys of regions outside the order that the request uses. The primary makes a Guest of
// it, and returns either the keys that were missing, or the writes to these regions.
//
// From its beginning to its end no other session uses such a region. The gate cannot provide that, because
// the primary's log is applied under it. Writes of peers and of other APIs merge with those of the request.
type Export struct {
	session *Session
	keys    map[Key]bool // an empty name stands for the names of all keys
	ended   chan struct{}
}

// BeginExport waits for a primary, and for the end of another Export. End must follow, also after an error.
func BeginExport(s *Session) (*Export, error) {
	s.MayWait()
	s.WritePermit.Leave()
	s.space.OpenUsed()
	x := &Export{session: s, keys: map[Key]bool{}, ended: make(chan struct{})}
	return x, x.reserve()
}

// primaryCheckValidity is how long an answer of the primary counts as a sign that the next will come.
const primaryCheckValidity = 100 * time.Millisecond

// reserve asks the primary first: the other sessions do not need one, and must not wait out its absence.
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
	k.Still(func() {}) // waits for the commands that began without seeing it
	return nil
}

// End lets the other sessions go on.
func (x *Export) End() {
	k := x.session.space
	k.export.CompareAndSwap(x, nil)
	close(x.ended)
	k.RetryPostponed()
}

// yieldToExport releases the gate and waits, if the session might use a region that an Export has reserved.
func yieldToExport(s *Session, access cmdlock.Access) (yielded bool) {
	x := s.space.export.Load()
	switch {
	case x == nil, x.session == s:
		return false
	case access == cmdlock.Exclusive:
		s.space.commandLock.Unlock()
	case s.selected.db.Regions.Ordered(): // SELECT releases the gate
		return false
	default:
		s.space.commandLock.RUnlock()
	}
	s.MayWait()
	<-x.ended
	return true
}

// Add includes a key, unless the primary has its region.
func (x *Export) Add(k Key) {
	if !k.Region.Ordered && len(k.Name) <= cache.MaxKey {
		x.keys[k] = true
	}
}

// AddMissing includes a result of Guest.Missing.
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
	return x.reserve() // a region may have been opened
}

// Encode returns the argument of Keyspace.OriginKeyspace.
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
			return nil, wire.OverLimit("its keys outside ordered regions have more than %d MiB, which the primary would need", limit>>20)
		}
	}
	return b, nil
}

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

// Commit makes the writes that Guest.Writes has returned, and calls then as the last part of their transaction.
func (x *Export) Commit(writes string, then func()) error {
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
	then()
	return err
}
