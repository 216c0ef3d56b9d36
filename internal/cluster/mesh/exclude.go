// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"fmt"
	"time"

	"lateral/internal/base/textfmt"
)

// With Acks=linked a write waits for every peer that is loaded and keeps up. A peer that lets a
// write wait for its whole timeout is excluded: writes go on without it, and it is told so and
// holds its own clients back. It is admitted again in three steps, so that it misses no write that
// returns afterwards: it answers samples in time (for probation, if it was excluded shortly
// before), then writes wait for it again, and then it catches up with the last one that did not.
//
// A host with a bad network sees its peers as the late ones, and must not stop them. So a node
// excludes none while the peers on two or more hosts are all late, and holds its own clients
// instead. And an exclusion is overruled by a peer that more other peers keep up with. Of two
// nodes that have no others and exclude each other, exactly one goes on: see evaluateExclusionLocked.

const (
	// probation is how long a peer must keep up if it is excluded again within repeatWindow.
	// Otherwise a host that runs for a moment each second would delay a write each second.
	probation    = 2 * time.Second
	repeatWindow = 10 * time.Second
	// defaultAckTimeout is the timeout of samples until a write has stated one.
	defaultAckTimeout = 250 * time.Millisecond
)

// An exclusion is this node's judgement of a peer.
type exclusion struct {
	cause     string        // "" while the peer is not excluded
	timeout   time.Duration // within which it has to answer
	probation time.Duration
	awaited   bool      // the second step: writes wait for it again
	inTime    time.Time // since when it has answered samples in time; zero if it has not
	ended     time.Time // of the last exclusion

	ping     uint64    // of the current sample
	change   uint64    // likewise: the end of our log
	probedAt time.Time // when it was taken
	answered bool
}

// isSkippedLocked reports whether writes and gets go on without the peer.
func (p *Member) isSkippedLocked() bool {
	x := &p.health.exclusion
	return x.cause != "" && !x.awaited
}

// Excluded reports whether writes and gets go on without the member.
func (p *Member) Excluded() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isSkippedLocked()
}

// exclude lets writes go on without a peer, unless it is too old to be told. timeout may be 0.
func (p *Member) exclude(cause string, timeout time.Duration) {
	p.mu.Lock()
	fresh := p.excludeLocked(cause, timeout)
	p.mu.Unlock()
	if fresh && !p.m.supervisor.isBlockingClients() { // a node that holds back is the sick one, and must not blame others
		p.m.c.Logger.Warn("a peer does not keep up: writes go on without it, and it holds its clients back", "peer", p.Name(), "because", cause)
	}
	p.m.ackNotifier.Wake()
	p.m.supervisor.wake()
}

func (p *Member) excludeLocked(cause string, timeout time.Duration) (fresh bool) {
	x := &p.health.exclusion
	able := p.lastHello.Version >= HealthVersion
	fresh = able && x.cause == ""
	if fresh {
		x.cause, x.probation = cause, 0
		if time.Since(x.ended) < repeatWindow {
			x.probation = probation
		}
		p.health.out.Excluded, p.health.unsent = cause, true // for the first frame of a link
	}
	x.timeout = cmp.Or(timeout, x.timeout, defaultAckTimeout)
	if fresh || x.awaited {
		x.resetProbes()
	}
	return fresh
}

func (x *exclusion) resetProbes() {
	x.awaited, x.inTime, x.probedAt, x.answered = false, time.Time{}, time.Time{}, true
}

// excludeIfBehind is called when a peer is linked again. Writes have gone on without it meanwhile.
func (p *Member) excludeIfBehind() {
	logged := p.m.Logged()
	p.mu.Lock()
	behind := len(p.health.loaded) > 0 && p.acked.Load() < logged
	p.mu.Unlock()
	if behind && p.m.supervisor.AwaitsLinked() {
		p.exclude("it has missed changes while its link was down", 0)
	}
}

// reconcileExclusionLocked takes the next step towards admitting an excluded peer, and reports
// whether that was the last.
func (p *Member) reconcileExclusionLocked(now time.Time, logged uint64) (admitted bool) {
	x := &p.health.exclusion
	if x.cause == "" {
		return false
	}
	if p.active == nil {
		x.resetProbes()
		return false
	}
	if x.answered {
		if now.Sub(x.probedAt) >= reconcileInterval {
			x.startProbe(now, logged)
		}
		return false
	}
	late := now.Sub(x.probedAt) > x.timeout
	if late {
		x.awaited, x.inTime = false, time.Time{}
	}
	x.answered = p.health.in.Pong >= x.ping && p.caughtUpLocked(x.change)
	switch {
	case !x.answered:
		return false
	case late:
		x.startProbe(now, logged)
		return false
	case x.awaited:
		x.cause, x.awaited, x.ended = "", false, now
		return true
	}
	x.inTime = cmp.Or(x.inTime, x.probedAt)
	// An overruled node holds its clients for as long as it excludes the peer.
	if now.Sub(x.inTime) >= x.probation || p.health.in.Overruled {
		x.awaited = true
		x.startProbe(now, p.m.Logged()) // read after awaited is set, so that no write falls in between
	}
	return false
}

// unresponsiveLinkLocked returns the link to an excluded peer if the news has not got through it for
// LinkTimeout. Ending that link bounds how long the peer answers from an old copy: on the next
// one the news goes first.
func (p *Member) unresponsiveLinkLocked(now time.Time) *Link {
	x, l := &p.health.exclusion, p.active
	if l == nil || x.cause == "" || x.answered || p.health.in.Pong >= x.ping {
		return nil
	}
	if min(now.Sub(x.probedAt), now.Sub(l.since), p.m.supervisor.timeSincePause()) <= p.m.c.LinkTimeout {
		return nil
	}
	return l
}

func (x *exclusion) startProbe(now time.Time, logged uint64) {
	x.ping++
	x.change, x.probedAt, x.answered = logged, now, false
}

// keepsUpLocked reports whether the peer speaks for this node's health.
func (p *Member) keepsUpLocked() bool {
	h := &p.health
	loaded := len(h.loaded) > 0 || p.lastHello.Version < HealthVersion
	return p.active != nil && loaded && h.exclusion.cause == "" && h.in.Excluded == ""
}

// A exclusionVerdict is a node's answer to its exclusion by a peer.
type exclusionVerdict int

const (
	obey     exclusionVerdict = iota // it holds its clients back
	overrule                         // the peer has to
	ignore                           // both go on, as if the link were down
)

// evaluateExclusionLocked judges this node's exclusion by a peer. own is the report for that peer; both ends
// reach matching results from the two reports.
func (p *Member) evaluateExclusionLocked(own *healthReport) exclusionVerdict {
	theirs := &p.health.in
	mutual := own.Excluded != ""
	ownFault, theirFault := own.blame() > theirs.blame(), theirs.blame() > own.blame()
	switch {
	case theirs.Excluded == "", own.Others < theirs.Others:
		return obey
	case own.Others > theirs.Others:
		return overrule
	case ownFault:
		return obey
	case own.Others > 0 && mutual: // each is well with a third, so neither host is sick
		return ignore
	case own.Others > 0:
		return obey
	case theirFault && (mutual || !theirs.Paused):
		return overrule
	case mutual && p.winsTieLocked():
		return overrule
	}
	return obey
}

// blame is larger for the end of a link that is likelier to have the old copy: one that stood
// still, or else one that receives nothing.
func (r *healthReport) blame() int {
	switch {
	case r.Paused:
		return 2
	case r.Deaf:
		return 1
	}
	return 0
}

// winsTieLocked breaks a tie, by host first so that all nodes of one host go on.
func (p *Member) winsTieLocked() bool {
	return cmp.Or(cmp.Compare(p.m.c.Host, p.lastHello.Host), cmp.Compare(p.m.ID(), p.id)) < 0
}

// blockReasonLocked returns why the peer makes this node hold its clients back, or "". That outlasts
// a link by the time that the next takes to come up, so a node with flapping links stays unready.
// A node that is plainly the sick one allows for a next link that is slow to come up.
func (p *Member) blockReasonLocked(now time.Time) string {
	h := &p.health
	outlasts := SettleTime
	if h.in.Others > h.out.Others {
		outlasts = p.m.c.LinkTimeout
	}
	if p.left || p.active == nil && now.Sub(p.lostAt) >= outlasts {
		return ""
	}
	switch {
	case h.in.Overruled && h.exclusion.cause != "":
		return fmt.Sprintf("this host's changes do not reach %s in time", textfmt.Host(p.lastHello.name()))
	case h.in.Excluded != "" && h.verdict == obey:
		return fmt.Sprintf("this host does not keep up, so %s writes without it: %s", textfmt.Host(p.lastHello.name()), h.in.Excluded)
	}
	return ""
}

// exclusionReason returns why the peer is the sick one of the two, or "".
func (p *Member) exclusionReason() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.exclusionReasonLocked()
}

func (p *Member) exclusionReasonLocked() string {
	if p.blockReasonLocked(time.Now()) != "" {
		return ""
	}
	return p.health.exclusion.cause
}

// trouble returns what is wrong with a link of the peer, or "". The link may have ended since the
// caller found it, and must not look healthy for that.
func (p *Member) trouble(l *Link) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := &p.health
	switch {
	case p.isRefusedLocked():
		return p.refusalLocked()
	case p.exclusionReasonLocked() != "":
		return fmt.Sprintf("%s does not keep up, and holds its clients back: %s", textfmt.Host(p.lastHello.name()), h.exclusion.cause)
	case p.blockReasonLocked(time.Now()) != "":
		return fmt.Sprintf("%s does not keep up with %s, and holds its clients back", textfmt.Host(p.m.Name()), textfmt.Host(p.lastHello.name()))
	case p.flapsLocked(l):
		return fmt.Sprintf("the link has broken %d times in a row; lateral doctor --cluster tests whether large packets pass", h.failed)
	}
	return ""
}

// ExcludeSilent excludes the peers that have let a get time out, so that the next miss does not
// wait for them. A peer that is sending a large answer is not silent.
func (s *Supervisor) ExcludeSilent(unanswered []*Link, asked int, timeout time.Duration) {
	if !s.AwaitsLinked() || s.pausedWithin(timeout) {
		return
	}
	var silent []*Member
	for _, l := range unanswered {
		if time.Since(time.Unix(0, l.fragmentHeard.Load())) >= timeout {
			silent = append(silent, l.peer)
		}
	}
	if len(silent) == asked && unpausedHosts(silent).several() {
		return // this node is the sick one
	}
	for _, p := range silent {
		p.exclude(fmt.Sprintf("it has not answered a request within %v", timeout), 0)
	}
}

// AwaitsLinked reports whether a region that is not ordered has Acks=linked.
func (s *Supervisor) AwaitsLinked() bool { return s.hasLinked.Load() }
