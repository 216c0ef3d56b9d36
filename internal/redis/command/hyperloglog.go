// SPDX-License-Identifier: Apache-2.0

package command

import (
	"errors"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/redis/command/hll"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A HyperLogLog is a string in the encoding of package hll.
var hyperLogLogCommands = []Command{
	{Name: "PFADD", Arity: -2, Flags: Write | DenyOOM, Keys: oneKey, Run: runPFAdd,
		Usage: "key [element …]", Summary: "adds elements to a HyperLogLog"},
	{Name: "PFCOUNT", Arity: -2, Flags: ReadOnly, Keys: allKeys, Run: runPFCount,
		Usage: "key [key …]", Summary: "estimates the number of distinct elements"},
	{Name: "PFMERGE", Arity: -2, Flags: Write | DenyOOM | Atomic, Keys: allKeys, Run: runPFMerge,
		Usage: "destination [key …]", Summary: "adds the elements of HyperLogLogs to another"},
}

// sketchError returns Redis's reply for an error of package hll, and any other as it is.
func sketchError(err error) error {
	switch err {
	case hll.ErrNoSketch:
		return wire.Error("WRONGTYPE Key is not a valid HyperLogLog string value.")
	case hll.ErrCorrupt:
		return wire.Error("INVALIDOBJ Corrupted HLL object detected")
	}
	return err
}

// fewElements is how many are looked up under a lock of the region.
const fewElements = 64

func runPFAdd(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	key, elements := args[1], args[2:]
	var known, dense bool // most additions change nothing, and need no copy
	if len(elements) <= fewElements {
		_, err := ks.ReadText(key, func(sketch string) { known, dense = hll.Has(sketch, elements), hll.IsDense(sketch) })
		if known || err != nil {
			w.Int(0)
			return err
		}
	}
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
	changed, err := addToSketch(ks, key, elements)
	w.IntOf(changed)
	return sketchError(err)
}

// errNotDense says that a key has been replaced since it was read.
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
		Frequent: true, // every third of the first 100,000 elements changes a sketch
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
		const growth = 3 // of a sparse sketch for one element, at most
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

// sketchOf returns the sketch of a value; an absent key is an empty one.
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

// rewriteSketch stores a sketch that is not changed again.
func rewriteSketch(old *keyspace.Value, sketch []byte) (keyspace.Change, error) {
	change, err := old.Rewrite(borrow.String(sketch), "pfadd")
	return change.Depending(cache.Appends), err
}

// readSketch lends the string of a key to use, if the key exists.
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

// fewSketches is how many are merged under a lock of the region.
const fewSketches = 32

func runPFMerge(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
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
	if dense && len(sources) <= fewSketches {
		always := ks.Keyspace().NamesEvents() // Redis has an event even if nothing changes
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

// validSketches appends the sketches of some keys.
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
