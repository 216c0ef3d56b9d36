// SPDX-License-Identifier: Apache-2.0

package keyspace

// UseVariables lets the script use the variables of its function library, which exist only on the
// primary. On any other host it returns an error, and has the request repeated on the primary.
//
// epoch changes whenever this host becomes the primary. atEnd is called under the command lock when
// the transaction ends, with keep set to false if the transaction is discarded or will be repeated.
func (sc *Script) UseVariables(atEnd func(keep bool)) (epoch uint64, err error) {
	s, permit := sc.session, &sc.session.WritePermit
	switch {
	case s.attempt.active:
		return 0, s.Attempt().Abandon()
	case s.sharedRun:
		return 0, s.Transaction().RequireExclusive()
	case permit.replicator == nil:
	case permit.Held() || permit.Take():
		epoch = permit.Term().Epoch()
	default:
		s.Transaction().Cancel(ErrPreempted)
		return 0, errNoWritePermit
	}
	s.atTransactionEnd = append(s.atTransactionEnd, atEnd)
	return epoch, nil
}

// endVariables calls the functions that the transaction's scripts have passed to UseVariables.
func endVariables(s *Session, committed bool) {
	for _, atEnd := range s.atTransactionEnd {
		atEnd(committed && s.cancellation == nil && !s.Missed())
	}
	s.atTransactionEnd = nil
}
