// SPDX-License-Identifier: Apache-2.0

package command

import (
	"errors"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/redis/command/hll"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A HyperLogLog is a string in the encoding of package hll.
var hyperLogLogCommands = []Command{
	{Name: "PFADD", Arity: -2, Flags: Write | DenyOOM, Keys: oneKey, Run: runPFAdd,
		Usage: "key [element …]", Summary: "adds elements to a HyperLogLog"},
	{Name: "PFCOUNT", Arity: -2, Flags: ReadOnly | Determined, Keys: allKeys, Run: runPFCount,
		Usage: "key [key …]", Summary: "estimates the number of distinct elements"},
	{Name: "PFMERGE", Arity: -2, Flags: Write | DenyOOM | Atomic, Keys: allKeys, Run: runPFMerge,
		Usage: "destination [key …]", Summary: "merges HyperLogLogs into one"},
}

// sketchError converts an error of package hll to Redis's error reply. It returns other errors
// unchanged.
func sketchError(err error) error {
	switch err {
	case hll.ErrNoSketch:
		return wire.Error("WRONGTYPE Key is not a valid HyperLogLog string value.")
	case hll.ErrCorrupt:
		return wire.Error("INVALIDOBJ Corrupted HLL object detected")
	}
	return err
}

// fewElements is the most elements that a command looks up inside a callback that holds a lock of
// the region. Longer lookups would delay other clients.
const fewElements = 64

func runPFAdd(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	key, elements := args[1], args[2:]
	// Most additions do not change the sketch. Check for that with a read, which avoids copying the
	// sketch.
	var known, dense bool
	if len(elements) <= fewElements {
		_, err := ks.ReadText(key, func(sketch string) { known, dense = hll.Has(sketch, elements), hll.IsDense(sketch) })
		if known || err != nil {
			w.Int(0)
			return err
		}
	}
	// A dense sketch has a fixed size, so it can be updated in place.
	if dense {
		changed, err := editDense(ks, key, func(sketch []byte) bool {
			_, changed, _ := hll.Add(sketch, elements) // it cannot fail
			return changed
		})
		if err != errNotDense {
			w.IntOf(changed)
			return err
		}
	}
	// Otherwise rewrite the whole value.
	changed, err := addToSketch(ks, key, elements)
	w.IntOf(changed)
	return sketchError(err)
}

// errNotDense means that the key was replaced after it was read, and no longer holds a dense
// sketch.
var errNotDense = errors.New("no dense sketch")

// editDense changes a dense sketch in place.
func editDense(ks *keyspace.Session, key []byte, edit func(sketch []byte) (changed bool)) (changed bool, err error) {
	dense := false
	_, err = ks.Patch(key, "pfadd", keyspace.Patch{
		Length: func(present int) (int, error) {
			if present != hll.DenseSize {
				return 0, errNotDense
			}
			return present, nil
		},
		Write: func(sketch []byte) bool {
			changed, dense = false, hll.IsDense(text(sketch))
			if dense {
				changed = edit(sketch)
			}
			return changed
		},
		// Sketches change often: about one in three of the first 100,000 elements changes a
		// register.
		Frequent: true,
	})
	if err == nil && !dense {
		return false, errNotDense
	}
	return changed, err
}

func addToSketch(ks *keyspace.Session, key []byte, elements [][]byte) (changed bool, err error) {
	err = ks.Update(key, func(old keyspace.Value) (keyspace.Change, error) {
		present, err := sketchOf(&old)
		if err != nil {
			return keyspace.Change{}, err
		}
		const growth = 3 // the most bytes that one element adds to a sparse sketch
		sketch := make([]byte, 0, len(present)+growth*min(len(elements), fewElements))
		sketch, changed, err = hll.Add(append(sketch, present...), elements)
		changed = changed || !old.Found()
		if err != nil || !changed {
			return keyspace.Change{}, err
		}
		return rewriteSketch(&old, sketch)
	})
	return changed, err
}

// sketchOf returns the sketch stored in v. A missing key counts as an empty sketch.
func sketchOf(v *keyspace.Value) (string, error) {
	if !v.Found() {
		return hll.Empty, nil
	}
	sketch, err := v.Text()
	if err != nil {
		return "", err
	}
	return sketch, hll.Check(sketch)
}

// rewriteSketch returns the change that stores sketch without copying it. The caller must not
// modify sketch afterwards.
func rewriteSketch(old *keyspace.Value, sketch []byte) (keyspace.Change, error) {
	change, err := old.Rewrite(borrow.String(sketch), "pfadd")
	return change.Depending(cache.Appends), err
}

// readSketch calls use with the string at key, if the key exists. use must not keep the string.
func readSketch(ks *keyspace.Session, key []byte, use func(sketch string) error) (err error) {
	_, wrongType := ks.ReadText(key, func(sketch string) { err = use(sketch) })
	if wrongType != nil {
		return wrongType
	}
	return sketchError(err)
}

func runPFCount(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if len(args) > 2 {
		return countUnion(ks, w, args[1:])
	}
	var n int64
	err := readSketch(ks, args[1], func(sketch string) (err error) {
		n, err = hll.Estimate(sketch)
		return err
	})
	w.Int(n)
	return err
}

func countUnion(ks *keyspace.Session, w *wire.Writer, keys [][]byte) error {
	var union hll.Union
	for _, key := range keys {
		if err := readSketch(ks, key, union.Add); err != nil {
			return err
		}
	}
	w.Int(union.Estimate())
	return nil
}

// fewSketches is the most sketches that PFMERGE merges while it holds a lock of the region.
const fewSketches = 32

func runPFMerge(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	// Validate all sketches first, so that a merge in place cannot fail halfway.
	dense := false
	err := readSketch(ks, args[1], func(sketch string) error {
		dense = hll.IsDense(sketch)
		return hll.Validate(sketch)
	})
	if err != nil {
		return err
	}
	sources, err := validSketches(ks, make([]string, 0, fewSketches), args[2:])
	if err != nil {
		return sketchError(err)
	}
	w.OK()
	// Merge a few sources into a dense destination in place. In all other cases, rewrite the whole
	// value.
	if dense && len(sources) <= fewSketches {
		// Redis emits a keyspace event even if nothing changes, so report a change if any client
		// may be listening.
		always := ks.Keyspace().NamesEvents()
		_, err := editDense(ks, args[1], func(sketch []byte) (changed bool) {
			for _, source := range sources {
				merged := hll.Merge(sketch, source)
				changed = changed || merged
			}
			return changed || always
		})
		if err != errNotDense {
			return err
		}
	}
	return sketchError(ks.Update(args[1], func(old keyspace.Value) (keyspace.Change, error) { return mergedWith(&old, sources) }))
}

// validSketches validates the sketches stored at keys, and appends them to sketches.
func validSketches(ks *keyspace.Session, sketches []string, keys [][]byte) ([]string, error) {
	for _, key := range keys {
		v := ks.Get(key)
		sketch, err := sketchOf(&v)
		if err == nil {
			err = hll.Validate(sketch)
		}
		if err != nil {
			return nil, err
		}
		sketches = append(sketches, sketch)
	}
	return sketches, nil
}

func mergedWith(old *keyspace.Value, sources []string) (keyspace.Change, error) {
	var union hll.Union
	present, err := sketchOf(old)
	if err == nil {
		err = union.Add(present)
	}
	for i := 0; i < len(sources) && err == nil; i++ {
		err = union.Add(sources[i])
	}
	if err != nil {
		return keyspace.Change{}, err
	}
	return rewriteSketch(old, union.Sketch())
}
