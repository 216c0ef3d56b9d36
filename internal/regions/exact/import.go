// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"

	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
)

// A region that is converted from another mode gets its contents by an import, which is sent in
// parts that each fit in one log entry.
//
// While an import is in progress, the state has a marker under importKey, whose value is the random
// ID of the attempt. The first part of an attempt clears the state and writes the marker. Later
// parts are accepted only if the marker has their ID, and the last part removes it. So any member
// can restart an import, and a delayed part cannot overwrite what clients have written.
const (
	importKey   = "\x00\x00import" // belongs to no JCS group, and cannot be the key of a Redis client
	importBytes = 256 << 10        // size limit of a part, unless a single element is larger
)

var errImportOver = errors.New("the region is in use, or another import has begun")

// InUse reports whether this member's state has ever been written. An unfinished import does not
// count.
func (r *Region) InUse() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.lastStamp != 0 && r.state.get(importKey) == nil
}

// Importing reports whether this member's state contains an unfinished import.
func (r *Region) Importing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.get(importKey) != nil
}

// Import stores elements as the initial contents of the region. It fails if the region is already
// in use. The TTLs of the elements count from the time of the import. No member may serve clients
// until InUse reports true.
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

// importPart executes one part of an import on the leader. It must be called within Atomically.
func (tx *Tx) importPart(request string) error {
	r := valuecodec.Reader{Rest: request}
	first, last, attempt := r.Byte() != 0, r.Byte() != 0, r.Text()
	mark := tx.state.get(importKey)
	switch {
	case r.Bad != "":
		return commandcodec.ReadError(&r)
	case first && (mark != nil || tx.state.lastStamp == 0):
		// Start a new attempt. The region is unused, or contains only an unfinished import.
		tx.logRemoval(cache.RemoveAll, "")
		tx.state.removeMany(cache.RemoveAll, "")
	case mark == nil || mark.Value.Bytes != attempt:
		return errImportOver
	default:
		// Remove the marker for now, so that it does not count towards the region's limits.
		tx.remove(mark)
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
		// More parts will follow, so leave the marker with this attempt's ID.
		e := cache.Element{Key: importKey, Value: cache.Value{Bytes: attempt}, Attr: &cache.DefaultAttributes, Stamp: tx.stamp()}
		tx.store(effectPlain, nil, e, e.Value)
	}
	return nil
}
