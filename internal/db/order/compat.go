// SPDX-License-Identifier: Apache-2.0

package order

// compatState has the fields of a State that only tell builds apart. A host of 7ef80dee without a view elects a
// primary as c582e3b does, until these fields show that no member needs that.
type compatState struct {
	Views   bool  `json:"views,omitempty"`   // false only from c582e3b
	Fitness uint8 `json:"fitness,omitempty"` // 7ef80dee founds no view while it would merge with an unfit member
	Compat  bool  `json:"compat,omitempty"`  // only from 7ef80dee: it still waits for a host of c582e3b
}

var ownCompatState = compatState{Views: true, Fitness: 3}

// electsWithoutView reports whether a host of 7ef80dee takes part in such an election. Its data is then in use, so
// the first view is left to it.
func (m *member) electsWithoutView() bool {
	return m.votes() && !m.state.InView && (m.state.Compat || m.state.Claim != 0)
}
