// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
)

func importRequest(first, last bool, attempt, key string) []byte {
	return encodeImport(first, last, attempt, commandcodec.AppendElement(nil, cache.Element{Key: key, Value: cache.Value{Bytes: attempt}}))
}

func TestImportAttempts(t *testing.T) {
	m := newMachine()
	for _, step := range []struct {
		what           string
		request        []byte
		refused, inUse bool
		keys           string
	}{
		{"a part without a beginning", importRequest(false, false, "a", "a0"), true, false, ""},
		{"the first attempt", importRequest(true, false, "a", "a1"), false, false, "a1"},
		{"another takes over", importRequest(true, false, "b", "b1"), false, false, "b1"},
		{"the end of the first comes late", importRequest(false, true, "a", "a2"), true, false, "b1"},
		{"the end of the second", importRequest(false, true, "b", "b2"), false, true, "b1 b2"},
		{"a part after the end", importRequest(false, false, "b", "b3"), true, true, "b1 b2"},
		{"an attempt after the end", importRequest(true, true, "c", "c1"), true, true, "b1 b2"},
	} {
		b := m.Begin(1000)
		reply, _ := b.Execute(step.request)
		if err := m.Apply(slices.Clone(b.Effects())); err != nil {
			t.Fatal(err)
		}
		_, err := wireErrors.Split(reply)
		keys, _ := m.Local().Scan(0, 10)
		keys = slices.DeleteFunc(keys, func(key string) bool { return key == importKey })
		slices.Sort(keys)
		if (err != nil) != step.refused || m.InUse() != step.inUse || strings.Join(keys, " ") != step.keys {
			t.Errorf("%s: error %v, in use %v, keys %q; want refused %v, in use %v, keys %q", step.what, err, m.InUse(), keys, step.refused, step.inUse, step.keys)
		}
	}
}
