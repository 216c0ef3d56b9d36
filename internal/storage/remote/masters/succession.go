// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

// succession is the state that keeps the client from returning to a master that has been replaced.
//
// Epochs start again when Valkey is rebuilt, and some Kubernetes operators reset them routinely. So
// the client accepts epochs that are not higher in these cases:
//
//   - All Sentinels or nodes answer, and report the masters that are already in use.
//   - They all answer, the known master is gone, and the reported masters have all the data that
//     Lateral's log says is in Valkey.
//   - Most Sentinels report a master with the same epoch, and that master has all such data.
//   - The operator has said so (AcceptReported), or the caller can do without the data (FollowReported).
type succession struct {
	claims  Claims                              // the masters with the highest epochs so far; nil for a standalone server
	logged  Claims                              // the latest claims in Lateral's log
	hasData func(context.Context, *Layout) bool // see SetDataCheck; may be nil

	surveys  uint64 // counts the lookups
	adopted  uint64 // the number of the lookup that has set last
	last     finding
	conflict Failure // since when the reported masters have been rejected
}

// A surveyStart is the state at the start of a lookup.
type surveyStart struct {
	at     time.Time
	number uint64
	claims Claims
	// thorough makes the lookup wait for all Sentinels or nodes, because the last lookup found only
	// lower epochs.
	thorough bool
}

// A finding is the result of a lookup.
type finding struct {
	layout    *Layout
	claims    Claims
	reported  Claims   // differs from claims if the reports have lower epochs
	conflict  error    // why the reported masters are rejected, or nil
	confirmed []string // the masters that a majority reports and can reach
	sentinels int      // how many Sentinels monitor the master
	answers   Answers
}

// Answers holds what the Sentinels or Cluster nodes have said in one lookup.
type Answers struct {
	claimsVerdict
	Reports    []ClaimsReport
	IsComplete bool // all Sentinels or nodes have answered
}

// LastAnswers returns the answers that the last call of Discover has used. They have no Reports if nothing
// has answered, and for a standalone server.
func (c *Client) LastAnswers() Answers {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := &c.succession; s.adopted == s.surveys {
		return s.last.answers
	}
	return Answers{}
}

func (c *Client) beginSurvey() surveyStart {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.succession
	// The previous lookup got no answer, so nothing shows that a conflict still exists.
	if s.adopted != s.surveys {
		s.conflict = Failure{}
	}
	s.surveys++
	return surveyStart{time.Now(), s.surveys, s.claims, !slices.Equal(s.last.claims, s.last.reported)}
}

// decide chooses between the newest and the reported masters of a lookup. mayLower allows the
// reported masters, provided that no data is lost. voters is the number of Sentinels or nodes of
// which a majority must confirm a master.
func (c *Client) decide(ctx context.Context, mode string, a Answers, mayLower bool, voters int) finding {
	f := finding{claims: a.Newest, reported: a.Reported, conflict: a.Conflict, answers: a}
	if mayLower && (f.conflict == nil || c.hasLoggedData(ctx, newLayout(mode, f.reported, nil))) {
		f.claims, f.conflict = f.reported, nil
	}
	nodes, support := map[string]bool{}, map[string]int{}
	for _, r := range a.Reports {
		f.sentinels = max(f.sentinels, r.Sentinels)
		for _, addr := range r.Nodes {
			nodes[addr] = true
		}
		for _, addr := range r.Claims.Addrs() {
			if !slices.Contains(r.Unreached, addr) {
				support[addr]++
			}
		}
	}
	f.layout = newLayout(mode, f.claims, slices.Collect(maps.Keys(nodes)))
	f.confirmed = slices.DeleteFunc(f.claims.Addrs(), func(addr string) bool { return 2*support[addr] <= voters })
	return f
}

var errOvertaken = errors.New("the masters have changed during the lookup")

// adopt applies the result of a lookup, unless the log or the operator has changed the claims since it began.
func (c *Client) adopt(began surveyStart, f finding) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.succession
	if !slices.Equal(began.claims, s.claims) {
		return errOvertaken
	}
	if f.conflict != nil && s.conflict.Err == nil {
		c.Log.Warn("the tier does not return to an older master", "reason", f.conflict)
	}
	s.adopted, s.claims, s.last = began.number, f.claims, f
	s.conflict = s.conflict.After(began.at, f.conflict)
	c.adoptLayoutLocked(f.layout)
	for _, addr := range f.confirmed {
		c.lookups.confirmed[addr] = began.at
	}
	return nil
}

// Claims returns the masters with their epochs, for the primary to log.
func (c *Client) Claims() Claims {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.succession.claims
}

// NoteLogged records that this host has logged the given claims as the primary.
func (c *Client) NoteLogged(logged Claims) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.succession.logged = logged
}

// FollowLog applies claims from the log or the files. Requests leave a replaced master at once,
// without waiting for a lookup that might fail.
func (c *Client) FollowLog(logged Claims) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.succession
	if len(logged) > 0 {
		c.replaceClaimsLocked(s.claims.Follow(s.logged, logged))
		s.logged = logged
	}
}

func (c *Client) replaceClaimsLocked(claims Claims) {
	if slices.Equal(claims, c.succession.claims) {
		return
	}
	c.succession.claims, c.succession.conflict = claims, Failure{}
	if l := c.Layout(); l.Mode == "sentinel" || l.Mode == "cluster" {
		c.adoptLayoutLocked(newLayout(l.Mode, claims, l.Nodes))
	}
	c.Refresh()
}

// SetDataCheck installs the function that reports whether the masters of a layout have all the data
// that Lateral's log says is in Valkey.
func (c *Client) SetDataCheck(hasData func(context.Context, *Layout) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.succession.hasData = hasData
}

func (c *Client) hasLoggedData(ctx context.Context, l *Layout) bool {
	c.mu.Lock()
	hasData := c.succession.hasData
	c.mu.Unlock()
	return hasData != nil && hasData(ctx, l)
}

// AcceptReported switches to the masters that the last lookup has rejected for their epochs.
// It returns false if there are none.
func (c *Client) AcceptReported() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.succession
	if s.conflict.Err == nil {
		return false
	}
	c.Log.Warn("the operator has accepted an older master of the tier", "conflict", s.conflict.Err)
	c.replaceClaimsLocked(s.last.reported)
	return true
}

// FollowReported switches to the masters that the last lookup has reported, whatever their epochs and their data.
func (c *Client) FollowReported() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replaceClaimsLocked(c.succession.last.reported)
}

// lastingConflict says why the reported masters have been rejected for Config.Silent, or returns "".
// A shorter conflict is normal while the news of a failover spreads.
func (c *Client) lastingConflict() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.succession.conflict
	if !f.Exceeds(c.Silent) {
		return ""
	}
	return f.Err.Error()
}

// sentinelCount returns how many Sentinels monitor the master, including those that are not configured.
func (c *Client) sentinelCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.succession.last.sentinels
}
