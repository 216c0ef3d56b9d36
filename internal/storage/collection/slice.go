// SPDX-License-Identifier: Apache-2.0

package collection

// Slice returns about limit bytes of members, starting at rank from, and the rank at which the next
// slice starts, which is 0 after the last slice. Together the slices contain the whole collection
// except its tombstones. Unlike Whole, Slice does not need memory proportional to the collection.
func (c *Collection) Slice(from, limit int) (d *Delta, next int) {
	d = &Delta{header: c.header}
	size := 0
	c.members.walk(from, c.Len(), func(m Member) bool {
		d.written = append(d.written, c.versionOf(m))
		size += c.kind.size(&m)
		return size < limit
	})
	next = from + len(d.written)
	if next >= c.Len() {
		return d, 0
	}
	return d, next
}
