// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"time"

	"lateral/internal/base/cache"
)

// Cache converts the JCS attributes to the cache.Attributes that a region stores.
func (a *Attributes) Cache() cache.Attributes {
	return cache.Attributes{Eternal: a.Eternal, Lateral: a.Lateral, Remote: a.Remote, Spool: a.Spool,
		MaxLife: a.MaxLife, MaxIdle: a.MaxIdle, Size: max(a.Size, 0)}
}

// AttributesOf converts the attributes of a cached element to JCS attributes. The creation time is
// the wall-clock time of the element's version (e.Stamp).
func AttributesOf(e *cache.Element) *Attributes {
	a := e.PlainAttr()
	return &Attributes{Eternal: a.Eternal, Lateral: a.Lateral, Remote: a.Remote, Spool: a.Spool, MaxLife: a.MaxLife, MaxIdle: a.MaxIdle,
		Size: a.Size, Created: time.UnixMilli(e.Stamp.UnixMilli()), Accessed: time.UnixMilli(max(e.Accessed, e.Stamp.UnixMilli()))}
}

// Stamp returns the version of the element in an Update message. It is built from the creation time
// at the sender and the sender's ID, so every receiver computes the same version.
func (m *Message) Stamp() cache.Stamp {
	return cache.StampAt(m.Attr.Created.UnixMilli(), cache.NodeID(m.Requester))
}
