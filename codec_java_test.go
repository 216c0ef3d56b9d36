// SPDX-License-Identifier: Apache-2.0

package lateral_test

import (
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
	"lateral/lateraltest"
)

// Values written with the Java codec read back with the same Java type on both nodes, and can also be
// read with the Text codec.
func TestJavaCodec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := lateraltest.New(t, 2), t.Context()
		mine, theirs := lateraltest.In(c, 0, "Rep", lateral.Java), lateraltest.In(c, 1, "Rep", lateral.Java)
		texts := lateraltest.In(c, 1, "Rep", lateral.Text)
		for _, v := range []struct {
			put, got any
			text     string
			kind     string
		}{
			{"värde", "värde", "värde", "string"}, {[]byte{0, 255}, []byte{0, 255}, "\x00\xff", "bytes"}, {42, int32(42), "42", "int"}, {int64(7), int64(7), "7", "long"},
			{2.5, 2.5, "2.5", "double"}, {true, true, "true", "boolean"}, {time.Unix(86400, 0), time.Unix(86400, 0).UTC(), "1970-01-02T00:00:00Z", "date"},
			{[]any{"a", int32(1)}, []any{"a", int32(1)}, `["a",1]`, "list"}, {javaser.Set{"a"}, javaser.Set{"a"}, `["a"]`, "set"},
			{map[string]any{"k": 1}, javaser.Map{{Key: "k", Value: int32(1)}}, `{"k":1}`, "map"},
		} {
			if err := errors.Join(mine.Put(ctx, "k", v.put), mine.Barrier(ctx)); err != nil {
				t.Fatal(err)
			}
			for _, r := range []*lateral.Region[any]{mine, theirs} {
				if got, ok, err := r.Get(ctx, "k"); !ok || err != nil || !reflect.DeepEqual(got, v.got) {
					t.Errorf("Get after Put(%v) = %#v, %v, %v; want %#v", v.put, got, ok, err, v.got)
				}
			}
			if got, ok, err := texts.Get(ctx, "k"); !ok || err != nil || got != v.text {
				t.Errorf("Get of %v as text = %q, %v, %v; want %q", v.put, got, ok, err, v.text)
			}
			rep, err := c.Node(1).Do(ctx, cache.Command{Op: cache.Get, Region: "Rep", Key: "k"})
			if err != nil || jcs.TypeOf(rep.Element.Value) != v.kind {
				t.Errorf("Java type of %v = %s, %v; want %s", v.put, jcs.TypeOf(rep.Element.Value), err, v.kind)
			}
		}
		if err := mine.Put(ctx, "k", struct{}{}); !errors.Is(err, javaser.ErrValue) {
			t.Errorf("Put of a Go struct = %v, want ErrValue", err)
		}
		class := &javaser.Class{Name: "com.example.P", UID: 1, Flags: javaser.Serializable}
		v, err := jcs.ValueOf(&javaser.Object{Class: class, Parts: []javaser.Part{{Class: class}}})
		if err == nil {
			_, err = c.Node(0).Do(ctx, cache.Command{Op: cache.Put, Region: "Rep", Key: "p", Value: v})
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := mine.Get(ctx, "p"); !errors.Is(err, lateral.ErrJava) {
			t.Errorf("Get of an object of an unknown Java class = %v, want ErrJava", err)
		}
	})
}
