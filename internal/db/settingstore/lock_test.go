// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// A host that is paused until its settings lock expires must not overwrite a change that another host has made
// meanwhile.
func TestLateHolderLoses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := New(Config{Entries: []Entry{{Name: "of a host whose clock is ahead", Version: 1 << 60}}})
		c := Config{Ask: func(_ context.Context, request []byte) ([]byte, error) { return primary.Serve(request), nil }}
		paused, prompt := New(c), New(c)
		late, err := paused.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		err = prompt.Change(t.Context(), func() ([]Entry, error) { return []Entry{{Name: "a", Value: "new"}}, nil })
		if err != nil {
			t.Fatal(err)
		}
		if err := late.Put(t.Context(), Entry{Name: "b"}, Entry{Name: "a", Value: "stale"}); err != nil {
			t.Fatal(err)
		}
		paused.Merge(Change{Entries: prompt.Entries()})
		if got, _ := paused.Get("a"); got != "new" {
			t.Errorf("the value is %q, want new", got)
		}
		if err := late.Put(t.Context(), Entry{Name: "a", Value: "stale"}); err != errConcurrentChange {
			t.Errorf("overwriting a newer change = %v, want errConcurrentChange", err)
		}
		if err := late.Unlock(t.Context()); !errors.Is(err, errLockLost) {
			t.Errorf("Unlock of an expired lock = %v, want errLockLost", err)
		}
	})
}
