// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/internal/base/borrow"

// A write in place moves the bytes of a leaf, and the memory of an edit is reused. So the
// callbacks that see such a collection only borrow its texts. Under the race detector they get
// copies, which are overwritten when the callback returns (package borrow).

// View calls f with a collection that may be changed in place afterwards. f must not keep the
// collection, or the texts of its members, but for values longer than MaxMutable.
// Several calls may run at once.
func (c *Collection) View(f func(*Collection)) {
	if borrow.Checked {
		var l loans
		l.begin()
		defer l.end()
		c = l.collection(c)
	}
	f(c)
}

// Run calls f with an edit in place (see Begin). It returns false if f does, or if the edit cannot be made in place.
// f must not keep the edit or the values that Get returns, and the rules of View apply to Base. It may keep the members
// that RemoveAt and PopMany return.
func (e *Edit) Run(f func(*Edit) bool) bool {
	if borrow.Checked {
		e.loans.begin()
		defer e.loans.end()
	}
	return f(e) && !e.declined
}

// lendValue returns a value of the collection as a callback gets it.
func (c *Collection) lendValue(value string) string {
	if borrow.Checked && len(value) <= MaxMutable {
		return c.loans.text(value)
	}
	return value
}

// lend returns a member of the collection as a callback gets it.
func (c *Collection) lend(m Member) Member {
	if borrow.Checked && c.loans.active() {
		m.Name, m.Value = c.loans.text(m.Name), c.lendValue(m.Value)
	}
	return m
}

// lending returns yield, with lend applied to its argument.
func (c *Collection) lending(yield func(Member) bool) func(Member) bool {
	if borrow.Checked && c.loans.active() {
		return func(m Member) bool { return yield(c.lend(m)) }
	}
	return yield
}
