// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"slices"
	"strings"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/sleep"
)

// A refusal is the reason why the server refuses writes.
type refusal struct {
	cause string // the error code in lower case, or "other" if it is not in refusals
	text  string
}

// refusals are the errors with which a reachable server refuses writes.
var refusals = []string{"READONLY", "NOREPLICAS", "MISCONF", "NOPERM", "OOM", "LOADING", "MASTERDOWN", "CLUSTERDOWN"}

// recordWriteResult records whether the server accepts writes, given the error of a write, and logs
// any change.
func (s *Server) recordWriteResult(err error) {
	old := s.refused.Load()
	if err == nil {
		if old != nil && s.refused.CompareAndSwap(old, nil) {
			s.c.Log.Info("remote tier: writes accepted again", "servers", strings.Join(s.c.Addrs, ","))
		}
		return
	}
	re, answered := valkey.IsValkeyErr(err)
	if !answered {
		return // a network error, which Server.failed handles
	}
	now := &refusal{CauseOf(re.Error()), re.Error()}
	if now.cause == "readonly" {
		s.replica.Store(true)
		sleep.Wake(s.wake)
	}
	if old != nil && old.cause == now.cause {
		return
	}
	if s.refused.CompareAndSwap(old, now) {
		s.c.Log.Warn("remote tier: writes refused and queued", "servers", strings.Join(s.c.Addrs, ","), "error", now.text)
	}
}

// CauseOf returns cache.RemoteStatus.Cause for an error of a server.
func CauseOf(text string) string {
	for _, word := range refusals {
		if slices.Contains(strings.Fields(text), word) {
			return strings.ToLower(word)
		}
	}
	return "other"
}
