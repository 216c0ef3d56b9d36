// SPDX-License-Identifier: Apache-2.0

package link

import (
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
)

// applyAsWritten also applies a change to the entry that an earlier release stored for the same
// Java key, if there is one. Earlier releases stored a key object exactly as it was serialized (see
// jcs.KeyAsWritten), so the stored bytes may differ from the canonical c.Key.
//
// The region finds entries under the common old encodings without help. But some encodings depend
// on which parts of the key the sender wrote as back references, and can be derived only from the
// message.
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
