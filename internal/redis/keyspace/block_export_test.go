// SPDX-License-Identifier: Apache-2.0

package keyspace

// Lookups returns how many keys have been looked up in attempts to serve the read.
func (w *Waiter) Lookups() int { return int(w.session.Hits + w.session.Misses) }
