// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"time"

	"lateral/cache"
)

// Cache returns the attributes in the form of a region.
func (a *Attributes) Cache() cache.Attributes {
	return cache.Attributes{Eternal: a.Eternal, Lateral: a.Lateral, Remote: a.Remote, Spool: a.Spool,
		MaxLife: a.MaxLife, MaxIdle: a.MaxIdle, Size: max(a.Size, 0)}
}

// AttributesOf returns an element's attributes in the form of JCS. The creation time is the
// wall-clock part of the element's version.
func AttributesOf(e *cache.Element) *Attributes {
	a := e.PlainAttr()
	return &Attributes{Eternal: a.Eternal, Lateral: a.Lateral, Remote: a.Remote, Spool: a.Spool, MaxLife: a.MaxLife, MaxIdle: a.MaxIdle,
		Size: a.Size, Created: time.UnixMilli(e.Stamp.UnixMilli()), Accessed: time.UnixMilli(max(e.Accessed, e.Stamp.UnixMilli()))}
}

// Stamp returns the version of an element put by a peer: its creation time there and the
// peer's id, so that all receivers give it the same version.
func (m *Message) Stamp() cache.Stamp {
	return cache.StampAt(m.Attr.Created.UnixMilli(), cache.NodeID(m.Requester))
}
