// SPDX-License-Identifier: Apache-2.0

//go:build race

package collection

import "lateral/internal/base/borrow"

// loans records the strings and collections lent to one callback, so that they can be revoked
// afterwards. The zero value is inactive, and passes the originals through.
type loans struct{ lent *lent }

type lent struct {
	texts       []string
	collections []*Collection
}

func (l *loans) active() bool { return l.lent != nil }

func (l *loans) begin() { l.lent = new(lent) }

// end revokes the loans: it overwrites the lent strings and zeroes the lent collections.
func (l *loans) end() {
	for _, s := range l.lent.texts {
		borrow.Revoke(s)
	}
	for _, c := range l.lent.collections {
		*c = Collection{}
	}
	l.lent = nil
}

func (l *loans) text(s string) string {
	if !l.active() {
		return s
	}
	s = borrow.Lend(s)
	l.lent.texts = append(l.lent.texts, s)
	return s
}

// collection returns a shallow copy of c that records every string it hands out as a loan.
func (l *loans) collection(c *Collection) *Collection {
	if !l.active() {
		return c
	}
	view := *c
	view.loans = *l
	l.lent.collections = append(l.lent.collections, &view)
	return &view
}
