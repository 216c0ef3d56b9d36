// SPDX-License-Identifier: Apache-2.0

package collection

// Slice returns the members from a position on, until they have limit bytes, and the position of
// the next slice, which is 0 after the last. The slices of a collection add up to it, without its
// tombstones. Unlike Whole it needs no memory in proportion to the collection.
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
