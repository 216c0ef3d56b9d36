// SPDX-License-Identifier: Apache-2.0

package collection

// LastRemoval returns the time of the newest removal that the collection remembers, of the key or of
// a member; 0 if there is none.
func (c *Collection) LastRemoval() uint64 {
	return max(c.cleared.Time, c.removed[0].newest, c.removed[1].newest)
}
