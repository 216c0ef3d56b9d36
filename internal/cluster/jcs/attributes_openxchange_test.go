// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"testing"
	"time"

	"lateral/internal/base/javaser"
)

// decoded returns v after a round trip through Java serialization.
func decoded(t *testing.T, v javaser.Value) javaser.Value {
	t.Helper()
	stream, err := javaser.Encode(v)
	if err == nil {
		v, err = javaser.Decode(stream, peerLimits)
	}
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func adapter(class string, inner javaser.Value) *javaser.Object {
	c := &javaser.Class{Name: class, Flags: javaser.Serializable, Fields: []javaser.Field{{Type: 'L', Name: "attributes", Sig: javaser.ObjectSig}}}
	return &javaser.Object{Class: c, Parts: []javaser.Part{{Class: c, Refs: []javaser.Value{inner}}}}
}

func TestOpenXchangeAttributes(t *testing.T) {
	created := time.UnixMilli(1700000000000).UTC()
	for _, atomic := range []bool{false, true} {
		want := Attributes{Lateral: true, Spool: true, Created: created, Accessed: created.Add(time.Second), MaxLife: 300 * time.Second, MaxIdle: -1,
			Size: 7, Atomic: atomic, hasVersionField: true, unit: time.Second}
		plain := want.object(JCS13)
		for _, v := range []javaser.Value{plain, adapter(adapterClasses[0], adapter(adapterClasses[1], plain))} {
			if got, err := parseAttributes(decoded(t, v)); err != nil || *got != want {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
		}
	}
	// Open-Xchange's class needs its version field, even if the node was taken for JCS 1.3.3.
	a := Attributes{Atomic: true}
	if version, _ := a.object(JCS133).Field("version"); unwrapAtomic(version) != int64(0) {
		t.Errorf("the version is %v, want 0", version)
	}
	if got, err := parseAttributes(a.object(JCS3)); err != nil || got.Atomic {
		t.Errorf("JCS 3 is sent %+v, %v, want attributes without Atomic", got, err)
	}
	cycle := adapter(adapterClasses[0], nil)
	cycle.Parts[0].Refs[0] = cycle
	if _, err := parseAttributes(cycle); err == nil {
		t.Error("an adapter that contains itself is accepted")
	}
}
