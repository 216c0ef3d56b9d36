// SPDX-License-Identifier: Apache-2.0

package resp

// MaxUnauthenticatedOfOne is for tests.
const MaxUnauthenticatedOfOne = maxUnauthenticatedOfOne

// Watched counts the clients that loops serve, and the loops.
func (f *Front) Watched() (clients, loops int) { return f.loops.watched() }

// Row is a row of the table.
type Row struct {
	Name, Args        string
	Arity             int
	First, Last, Step int
}

// Rows is for tests.
func Rows() (out []Row) {
	for _, g := range groups {
		for _, c := range g.commands {
			out = append(out, Row{c.name, c.args, c.arity, c.first, c.last, c.step})
		}
	}
	return out
}

// Exclusive reports whether a client holds the gate exclusively.
func (f *Front) Exclusive() bool {
	shared := f.gate.TryRLock()
	if shared {
		f.gate.RUnlock()
	}
	return !shared
}
