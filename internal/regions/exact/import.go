// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"

	"lateral/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
)

// A region that had another mode gets its contents by an import, in parts of one log entry each.
// From the first part to the last the state has an element under importKey, whose value names the
// attempt. The first part of an attempt empties the state, and the other parts need its name there.
// So an attempt can be repeated by any member, and no late part changes what clients have written.
const (
	importKey   = "\x00\x00import" // in no group, and no key of a Redis client
	importBytes = 256 << 10        // of a part, unless one element is larger
)

var errImportOver = errors.New("the region is in use, or another import has begun")

// InUse reports whether this member's copy has been written, and not just by an unfinished import.
func (r *Region) InUse() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.lastStamp != 0 && r.state.get(importKey) == nil
}

// Importing reports whether this member's copy holds an unfinished import.
func (r *Region) Importing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.get(importKey) != nil
}

// Import makes elements the first contents of the region, and fails if it is in use already. Their
// lifetimes count from the import. No member may serve clients until the region is InUse.
func (r *Region) Import(ctx context.Context, elements iter.Seq[cache.Element]) error {
	attempt, first := strconv.FormatUint(rand.Uint64(), 16), true
	var part []byte
	send := func(last bool) error {
		_, err := r.request(ctx, encodeImport(first, last, attempt, part))
		part, first = part[:0], false
		return err
	}
	for e := range elements {
		size := len(e.Key) + e.Value.Size()
		if size >= MaxWrite {
			return fmt.Errorf("key %.100q: %w", e.Key, errTooLarge)
		}
		if len(part) > 0 && len(part)+size > importBytes {
			if err := send(false); err != nil {
				return err
			}
		}
		part = commandcodec.AppendElement(part, e)
	}
	return send(true)
}

func encodeImport(first, last bool, attempt string, elements []byte) []byte {
	request := valuecodec.AppendText([]byte{commandcodec.Flag(first), commandcodec.Flag(last)}, attempt)
	return appendKind(append(request, elements...), requestImport, true)
}

// importPart executes a request of Import, within Atomically.
func (tx *Tx) importPart(request string) error {
	r := valuecodec.Reader{Rest: request}
	first, last, attempt := r.Byte() != 0, r.Byte() != 0, r.Text()
	mark := tx.state.get(importKey)
	switch {
	case r.Bad != "":
		return commandcodec.ReadError(&r)
	case first && (mark != nil || tx.state.lastStamp == 0):
		tx.logRemoval(cache.RemoveAll, "")
		tx.state.removeMany(cache.RemoveAll, "")
	case mark == nil || mark.Value.Bytes != attempt:
		return errImportOver
	default:
		tx.remove(mark) // it must not count towards the limits
	}
	for r.Rest != "" {
		e := commandcodec.ReadElement(&r)
		if r.Bad != "" {
			return commandcodec.ReadError(&r)
		}
		if _, err := tx.Do(cache.Command{Op: cache.Put, Key: e.Key, Value: e.Value, Attr: e.Attr}); err != nil {
			return err
		}
	}
	if !last {
		e := cache.Element{Key: importKey, Value: cache.Value{Bytes: attempt}, Attr: &cache.DefaultAttributes, Stamp: tx.stamp()}
		tx.store(effectPlain, nil, e, e.Value)
	}
	return nil
}
