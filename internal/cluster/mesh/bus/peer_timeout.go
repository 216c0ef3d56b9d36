// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"fmt"
	"time"
)

// A publishing client waits for acknowledgements from all peers that have a subscriber. The mesh
// would keep the link to a silent peer for LinkTimeout. To shorten the wait, the bus closes the
// link after AnswerTimeout, which is as long as a write would wait.

// checksPerTimeout is the number of silence checks per AnswerTimeout. The bus counts checks instead
// of measuring time, so that a pause of this process counts as only one check.
const checksPerTimeout = 8

// watchSilence schedules a silence check. Checks repeat for as long as a linked peer has
// unacknowledged records.
func (b *Bus) watchSilence() {
	if !b.watching && b.Attached() {
		b.watching = true
		time.AfterFunc(b.answerTimeout()/checksPerTimeout, b.reconcileSilence)
	}
}

func (b *Bus) answerTimeout() time.Duration { return b.meshes[0].Config().AnswerTimeout() }

func (b *Bus) reconcileSilence() {
	why := fmt.Errorf("nothing was received for %v: the process is stopped or the network drops packets", b.answerTimeout())
	for _, l := range b.silentLinks() {
		l.Link.Abandon(why)
	}
}

func (b *Bus) silentLinks() (silent []*link) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.watching = false
	for _, p := range b.peers {
		if !p.linked() || len(p.queue) == 0 {
			p.silenceChecks = 0
			continue
		}
		b.watchSilence()
		p.silenceChecks++
		if p.silenceChecks > checksPerTimeout && p.links[0].isSilent() {
			silent = append(silent, p.links[0])
		}
	}
	return silent
}

func (l *link) isSilent() bool { return l.Link.Silence() >= l.bus.answerTimeout() }
