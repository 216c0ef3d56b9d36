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

// readTracker are the data that current requests were given for their sessions. A request is
// identified by the channel that ends its context: contexts that scs derives from it have the
// same one.
type readTracker struct {
	mu            sync.Mutex
	data          map[readKey]string
	uncancellable []readKey // of contexts without such a channel, in order
}

type readKey struct {
	request <-chan struct{}
	token   string
}

// maxUncancellable limits what is remembered for contexts that never end.
const maxUncancellable = 1024

// note records the data of a session that a request was given, until the request ends.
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

// sameSession reports whether two encodings are of the same session. The encoding of scs (gob) has
// the values in random order.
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
