// SPDX-License-Identifier: Apache-2.0

package scsstore

import (
	"context"
	"encoding/gob"
	"reflect"
	"strings"
	"sync"
	"time"
)

// A readTracker remembers the session data that each running request has loaded, so that CommitCtx
// can tell whether the request changed it. A request is identified by the Done channel of its
// context, which the contexts that scs derives from it share.
type readTracker struct {
	mu            sync.Mutex
	data          map[readKey]string
	uncancellable []readKey // the entries of contexts without a Done channel, oldest first
}

type readKey struct {
	request <-chan struct{}
	token   string
}

// maxUncancellable limits the entries for contexts without a Done channel, which are never removed
// by the end of a request.
const maxUncancellable = 1024

// note records the session data that a request has loaded. The entry is dropped when the request
// ends.
func (r *readTracker) note(ctx context.Context, token, data string) {
	k := readKey{ctx.Done(), token}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, known := r.data[k]
	if r.data == nil {
		r.data = map[readKey]string{}
	}
	r.data[k] = data
	switch {
	case known:
	case k.request != nil:
		context.AfterFunc(ctx, func() { r.forget(k) })
	default:
		if r.uncancellable = append(r.uncancellable, k); len(r.uncancellable) > maxUncancellable {
			delete(r.data, r.uncancellable[0])
			r.uncancellable = r.uncancellable[1:]
		}
	}
}

func (r *readTracker) forget(k readKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.data, k)
}

func (r *readTracker) lookup(ctx context.Context, token string) (data string, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	data, known = r.data[readKey{ctx.Done(), token}]
	return data, known
}

// sameSession reports whether two encodings represent the same session. Comparing the bytes is not
// enough, because scs encodes with gob, which writes map entries in random order.
func sameSession(a, b string) bool {
	if a == b {
		return true
	}
	type session struct {
		Deadline time.Time
		Values   map[string]any
	}
	var x, y session
	if gob.NewDecoder(strings.NewReader(a)).Decode(&x) != nil || gob.NewDecoder(strings.NewReader(b)).Decode(&y) != nil {
		return false
	}
	return x.Deadline.Equal(y.Deadline) && reflect.DeepEqual(x.Values, y.Values)
}
