// SPDX-License-Identifier: Apache-2.0

package keyspace

import "lateral/internal/db/replication"

// HasGrants reports whether this member is the primary, and a light host may hold a key.
func (t *WritePermit) HasGrants() bool { return t.replicator.Grants.HasGrants() }

// Grant gives the light host from which a request has come a key of up to so many bytes, if it may have that.
func (s *Session) Grant(r *replication.Request, k Key, most int) {
	d, region := k.Region.database(), k.Region.Name()
	if d == nil || !k.Region.Ordered || !r.WantsKey(region, k.Name) {
		return
	}
	d.Grant(s.now, k.Name, most, func(expires int64, records []byte) { r.Grant(region, k.Name, expires, records) })
}

// Use counts as a read of the key for the choice of victims, if memory has it. It is no hit, since the primary counts that.
func (k Key) Use() { k.Region.probe(k.Region.Now(), k.Name) }
