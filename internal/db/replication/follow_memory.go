// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"

	"lateral/internal/db/replication/replica"
)

// CheckGrowth returns an error if the data has outgrown this host's memory. The primary evicts keys
// and refuses writes only for the sake of in-sync replicas, so any other replica has to watch the
// growth itself.
func (t subscriptionTarget) CheckGrowth() error {
	if t.core.View().IsInSync(t.core.config.Node) {
		return nil
	}
	return t.core.host.Copy.CheckGrowth()
}

// receiveWithinMemory passes a log frame to a subscription, unless the data has outgrown this
// host's memory.
func (f *Following) receiveWithinMemory(s *replica.Subscription, frame string) error {
	if err := (subscriptionTarget{f}).CheckGrowth(); err != nil {
		return replica.Refusal{Cause: err}
	}
	return s.Receive(frame)
}

// keepsDataAfter reports whether a subscription error is a refusal for lack of memory that leaves
// the local data complete. The data of an unfinished full sync is useless, and is discarded.
func (f *Following) keepsDataAfter(err error) bool {
	_, refused := errors.AsType[replica.Refusal](err)
	_, partial := f.core.log.Position()
	return refused && !partial
}

// refuseWrite ends the subscription because this host has no memory for the next write.
//
// The host keeps its data, and acknowledges nothing further. If it is an in-sync replica, the
// primary therefore drops it from the in-sync list before the write is acknowledged, as with any
// replica that stalls.
//
// The memory may be in use only for a moment, so after a pause the host resumes at the same
// position. If it has to refuse there again, it asks for a full sync, which skips the write. The
// primary first announces the size of the data, and sends nothing while that is too much for this
// host (receiveOffer).
func (f *Following) refuseWrite(why error) {
	position, _ := f.core.log.Position()
	f.wantsFullSync, f.refusedAt = position == f.refusedAt, position
	f.unsubscribe()
	f.refuse(why, refusedPause)
	f.core.wake()
}
