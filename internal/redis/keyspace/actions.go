// SPDX-License-Identifier: Apache-2.0

package keyspace

// An Action is a command that has changed whole databases. The operator can look up who sent it.
type Action struct {
	Kind string // ActionFlush or ActionSwap
	// Subject is the name of the flushed region, or the numbers of the swapped databases, as in "0 and 7".
	Subject string
	// Time is the time of a flush's stamp, which identifies the flush on all hosts.
	Time uint64
}

// The kinds of an Action. Hosts send them to each other.
const (
	ActionFlush = "flush"
	ActionSwap  = "swap"
)

// noteAction passes an action to Session.OnAction. Within a transaction it does so at the commit,
// and not at all if the writes are discarded.
func (s *Session) noteAction(a Action) {
	if s.OnAction != nil && !s.Transaction().AtCommit(len(a.Subject), func() { s.OnAction(a) }) {
		s.OnAction(a)
	}
}
