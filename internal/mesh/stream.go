// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync"

	"lateral/cache"
	"lateral/internal/changelog"
)

// A Stream receives the log of one member, in order and without duplicates. It outlasts links. Its lock
// comes before all locks of the mesh, and is held for Receive, EndFrame, FailFrame and Gap.
type Stream interface {
	sync.Locker
	// Receive is given a change or a mark, and passes changes to Link.ApplyLogged, at once or later. r may be
	// nil. After an error the link ends, and the next one brings the same change.
	Receive(l *Link, now int64, r Region, c *cache.Change) error
	// EndFrame follows the changes of a frame, and FailFrame an error within one.
	EndFrame(now int64, first, last uint64, records string)
	FailFrame()
	// Gap is called when changes are skipped.
	Gap(now int64)

	// LearnNames is given the regions of the log by their numbers, and returns the longest list that it has.
	LearnNames(names []string) []string
	// Defers reports whether elements of syncs wait for this log; see Layer.Defer.
	Defers() bool
}

// Stream returns what Layer.NewStream has made for the member.
func (p *Member) Stream() Stream { return p.stream }

// A directStream applies each change at once.
type directStream struct{ sync.Mutex }

func (*directStream) Receive(l *Link, now int64, r Region, c *cache.Change) error {
	if changelog.IsMark(c) {
		return nil
	}
	return l.ApplyLogged(0, now, r, c)
}

func (*directStream) EndFrame(int64, uint64, uint64, string) {}
func (*directStream) FailFrame()                             {}
func (*directStream) Gap(int64)                              {}
func (*directStream) LearnNames(names []string) []string     { return names }
func (*directStream) Defers() bool                           { return false }

// ApplyLogged applies a change in its place in the peer's log. The caller holds the lock of the stream.
func (l *Link) ApplyLogged(caller uint64, now int64, r Region, c *cache.Change) error {
	err := l.applyFor(caller, now, r, c, cache.FromLateral)
	if err == nil {
		l.peer.noteWritten(changelog.TimeOf(&c.Element))
	}
	return err
}

func (p *Member) noteWritten(time uint64) { p.written.Store(max(p.written.Load(), time)) }

// ApplySynced applies an element of a sync. The link may have ended.
func (l *Link) ApplySynced(now int64, r Region, c *cache.Change) error {
	return l.apply(now, r, c, cache.FromSync)
}

// A gapRecord is what this node has skipped of a peer's log.
type gapRecord struct {
	count uint64
	after uint64 // the last change before the first gap that is not repaired
	to    uint64 // the first change after the last gap
	round uint64 // of ours that repairs it
}

// Intact reports whether a comparison has brought all that was skipped of the member's log.
func (p *Member) Intact() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isIntactLocked()
}

func (p *Member) isIntactLocked() bool {
	return p.gap.count == 0 || p.rounds.done >= p.gap.round || p.rounds.through >= p.gap.to
}

// noteGap is called before the changes up to next count as received.
func (l *Link) noteGap(next uint64) {
	p := l.peer
	l.m.repairs.Follow(p)
	p.stream.Lock()
	defer p.stream.Unlock()
	p.mu.Lock()
	if p.isIntactLocked() {
		p.gap.after = p.received.Load()
	}
	p.gap.count++
	p.gap.to, p.gap.round = next, p.rounds.begun+1
	p.mu.Unlock()
	p.stream.Gap(l.m.c.Now().UnixMilli())
}
