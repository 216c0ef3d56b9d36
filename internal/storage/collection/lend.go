// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/internal/base/borrow"

// An in-place write moves the bytes of a leaf, and an Edit's memory is reused. Callbacks that are
// shown such a collection may therefore only borrow its strings. To catch violations, builds with
// the race detector pass copies, and overwrite them when the callback returns (see package borrow).

// View calls f with a collection that may be modified in place after f returns. f must not keep the
// collection, or the names and values of its members, except for values longer than MaxMutable.
// View may be called concurrently.
func (c *Collection) View(f func(*Collection)) {
	if borrow.Checked {
		var l loans
		l.begin()
		defer l.end()
		c = l.collection(c)
	}
	f(c)
}

// Run calls f with an in-place edit (see Begin). It returns false if f returns false, or if the
// edit cannot be made in place. f must not keep the edit or the values that Get returns, and the
// rules of View apply to the result of Base. f may keep the members returned by RemoveAt and
// PopMany.
func (e *Edit) Run(f func(*Edit) bool) bool {
	if borrow.Checked {
		e.loans.begin()
		defer e.loans.end()
	}
	return f(e) && !e.declined
}

// lendValue prepares a value for passing to a callback. In race builds it may return a copy that is
// revoked later.
func (c *Collection) lendValue(value string) string {
	if borrow.Checked && len(value) <= MaxMutable {
		return c.loans.text(value)
	}
	return value
}

// lend prepares a member for passing to a callback. In race builds it may return a copy that is
// revoked later.
func (c *Collection) lend(m Member) Member {
	if borrow.Checked && c.loans.active() {
		m.Name, m.Value = c.loans.text(m.Name), c.lendValue(m.Value)
	}
	return m
}

// lending wraps yield so that each member is first passed through lend.
func (c *Collection) lending(yield func(Member) bool) func(Member) bool {
	if borrow.Checked && c.loans.active() {
		return func(m Member) bool { return yield(c.lend(m)) }
	}
	return yield
}
