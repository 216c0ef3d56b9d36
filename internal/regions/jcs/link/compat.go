// SPDX-License-Identifier: Apache-2.0

package link

import (
	"lateral/cache"
	"lateral/internal/cluster/jcs"
)

// applyAsWritten repeats a change for the form of its key that an earlier build has stored. The region finds
// the usual forms itself, but only the message tells one in which whole objects, or only some equal values, are shared.
func (l *Links) applyAsWritten(r Region, m *jcs.Message, c cache.Command) error {
	if !jcs.IsTyped(c.Key) {
		return nil
	}
	written, _, err := jcs.KeyAsWritten(m.Key)
	if err != nil || written == c.Key {
		return err
	}
	if e, _ := r.Lookup(written); e.Attr == nil || e.State != cache.Live || e.Stamp == c.Stamp {
		return nil
	}
	c.Key = written
	_, err = r.Apply(l.c.Now().UnixMilli(), c)
	return err
}
