// SPDX-License-Identifier: Apache-2.0

package link

import (
	"lateral/cache"
	"lateral/internal/cluster/jcs"
)

// applyAsWritten applies a change a second time if an earlier release has stored the key in a
// non-canonical encoding (see jcs.KeyAsWritten). The region finds the common old encodings without
// help. But if the key's stream shares whole objects, or only some of its equal values, the old
// encoding can be derived only from the message.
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
