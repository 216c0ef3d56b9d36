// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"slices"
	"sync/atomic"

	"lateral/internal/storage/remote/masters"
)

// loggedEpochs holds Valkey's masters with their configuration epochs. It is part of each
// checkpoint, so a host learns of a new master no later than it may evict a key that only this
// master has.
type loggedEpochs struct {
	// Servers and Sentinel are the configured addresses and the master's name. They identify the
	// deployment, since the keys can move to another deployment with unrelated epochs.
	Servers  []string       `json:"servers"`
	Sentinel string         `json:"sentinel,omitempty"`
	Masters  masters.Claims `json:"masters"`
}

func (l *link) currentEpochs() loggedEpochs {
	claims := l.Claims()
	if len(claims) == 0 {
		return loggedEpochs{}
	}
	return loggedEpochs{l.Addrs, l.Master, claims}
}

// followEpochs passes the epochs of a checkpoint to the client, if they describe the client's deployment.
func (l *link) followEpochs(logged *watermarks) {
	sharesServer := slices.ContainsFunc(logged.Epochs.Servers, func(addr string) bool { return slices.Contains(l.Addrs, addr) })
	if sharesServer && logged.Owner == l.owner && logged.Epochs.Sentinel == l.Master {
		l.FollowLog(logged.Epochs.Masters)
	}
}

// hasWatermarks reports whether the masters of a layout have every batch of writes that a checkpoint
// covers. The hosts still have all later writes in memory, so a switch to those masters loses nothing.
func (l *link) hasWatermarks(ctx context.Context, layout *masters.Layout, latest *atomic.Pointer[watermarks]) bool {
	heads := map[int]uint64{}
	for _, b := range latest.Load().All {
		reply := l.Send(ctx, layout.Master(b.Slot), masters.Command{"HGETALL", l.KeyInSlot(b.Slot)})[0]
		if reply.Err != nil {
			return false
		}
		fields, _ := reply.AsStrMap()
		heads[b.Slot], _ = headOf(fields)
	}
	// Another checkpoint may have been logged during the requests.
	logged := latest.Load()
	lacksBatch := slices.ContainsFunc(logged.All, func(b watermark) bool { return heads[b.Slot] < b.Time })
	return len(logged.All) > 0 && logged.Owner == l.owner && !lacksBatch
}
