// SPDX-License-Identifier: Apache-2.0

package command

import (
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/storage/collection"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/rdb/export"
)

// This file converts values between a region's representation and package rdb's.

// A Clock holds a region's current time, and how far that time is ahead of the client's clock. It
// is used to convert the timestamps in a value.
type Clock = export.Clock

// ClockOf reads the clock of a region.
func ClockOf[R interface {
	Now() int64
	Ahead() int64
}](r R) Clock {
	return Clock{Now: r.Now(), Ahead: r.Ahead()}
}

// Export converts a value to its RDB form, without the key's TTL. The result shares its strings
// with v.
func Export(v *keyspace.Value, at Clock) (out rdb.Value, found bool, err error) {
	if !v.Found() {
		return out, false, nil
	}
	kind := v.Kind()
	if kind == collection.None {
		out.Kind = rdb.String
		out.Text, err = v.Text()
		return out, true, err
	}
	all, err := v.Members(kind)
	if err != nil || all.Len() == 0 {
		return out, false, err
	}
	return export.Collection(all, keyspace.EachListed, at.Ahead), true, nil
}

// Import converts an RDB value to a value that can replace a key in region r. exists is false if
// the result is empty, as when all fields of a hash have expired.
func Import(v *rdb.Value, r keyspace.RegionAt) (_ cache.Value, exists bool, err error) {
	if v.Kind == rdb.String {
		return cache.Value{Bytes: wholeText(v)}, true, nil
	}
	if v.Kind == rdb.Stream && len(v.Stream.Groups) > 0 {
		if err := r.CheckOrder(); err != nil {
			return cache.Value{}, false, err
		}
	}
	e := collection.Replace(export.KindOf(v))
	distinct := export.Add(e, v, ClockOf(r))
	if !distinct {
		return cache.Value{}, false, errBadData
	}
	return e.Value(), e.Len() > 0, nil
}

func wholeText(v *rdb.Value) string {
	if v.Parts == nil {
		return v.Text
	}
	var b strings.Builder
	b.Grow(v.Len())
	for part := range v.Parts {
		b.WriteString(part.Text)
	}
	return b.String()
}
