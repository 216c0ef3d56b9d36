// SPDX-License-Identifier: Apache-2.0

package mesh

// A gapRecord tracks the gaps in this node's reading of a peer's log. A gap is a range of changes
// that was skipped, usually because the log had already dropped it.
type gapRecord struct {
	count uint64
	to    uint64 // the first change after the last gap
	round uint64 // the number of this node's sync round that repairs the last gap
}

// isIntactLocked reports whether sync rounds, started by either side, have delivered all changes
// that this node skipped in the peer's log.
func (p *Member) isIntactLocked() bool {
	return p.gap.count == 0 || p.rounds.done >= p.gap.round || p.rounds.through >= p.gap.to
}

// noteGap records that the peer's changes before number next were skipped. It must be called before
// those changes are counted as received.
func (l *Link) noteGap(next uint64) {
	p := l.peer
	l.m.repairs.Follow(p)
	p.applying.Lock()
	defer p.applying.Unlock()
	p.mu.Lock()
	p.gap.count++
	p.gap.to, p.gap.round = next, p.rounds.begun+1
	p.mu.Unlock()
}
