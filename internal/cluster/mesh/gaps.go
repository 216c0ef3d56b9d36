// SPDX-License-Identifier: Apache-2.0

package mesh

// A gapRecord is what this node has skipped of a peer's log.
type gapRecord struct {
	count uint64
	to    uint64 // the first change after the last gap
	round uint64 // of ours that repairs it
}

func (p *Member) isIntactLocked() bool {
	return p.gap.count == 0 || p.rounds.done >= p.gap.round || p.rounds.through >= p.gap.to
}

// noteGap is called before the changes up to next count as received.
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
