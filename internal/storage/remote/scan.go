// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/valkey-io/valkey-go"
)

// A cursor has that of one master in its upper bits. Below it is the index of that master, plus a checksum of the
// list of masters, so that a scan starts again if the list has changed.
const (
	masterBits = 13
	masterMask = 1<<masterBits - 1
	cursorBits = 32

	maxScanned = 4096 // keys of one request
)

// Scan returns about n live keys of the server, and the next cursor, which is 0 at the end. A cursor has 45 bits,
// and is valid on every node. A key may come twice.
func (t *Tier) Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error) {
	ctx, cancel := t.s.within(ctx, t.s.c.Timeout)
	defer cancel()
	t.s.mu.Lock()
	masters := slices.Sorted(maps.Keys(t.s.trackers))
	t.s.mu.Unlock()
	if len(masters) == 0 {
		return nil, 0, ErrDown
	}
	sum := uint64(crc32.ChecksumIEEE([]byte(strings.Join(masters, ","))))%(masterMask-maxMasters) + 1
	index, at := cursor&masterMask-sum, cursor>>masterBits
	if index >= uint64(len(masters)) {
		index, at = 0, 0
	}
	keys, at, err = t.scanMaster(ctx, masters[index], at, min(max(n, 1), maxScanned))
	if at == 0 {
		index++
	}
	if err != nil || index == uint64(len(masters)) {
		return keys, 0, err
	}
	return keys, at<<masterBits | (index + sum), nil
}

func (t *Tier) scanMaster(ctx context.Context, addr string, at uint64, n int) (live []string, next uint64, err error) {
	if err := t.learnFloors(ctx); err != nil {
		return nil, 0, err
	}
	cl, err := t.s.data()
	if err != nil {
		return nil, 0, err
	}
	master := cl
	if cl.Mode() == valkey.ClientModeCluster {
		master = cl.Nodes()[addr]
	}
	if master == nil {
		return nil, 0, fmt.Errorf("%w: no connection with %s", ErrDown, addr)
	}
	page, err := master.Do(ctx, master.B().Scan().Cursor(at).Match(glob(t.hash)+":*").Count(int64(n)).Build()).AsScanEntry()
	if err != nil {
		return nil, 0, t.s.failed(err)
	}
	if page.Cursor>>cursorBits != 0 {
		return nil, 0, fmt.Errorf("the cursor of %s has more than %d bits", addr, cursorBits)
	}
	keys := page.Elements
	for i := range keys {
		keys[i] = strings.TrimPrefix(keys[i], t.hash+":")
	}
	stored, err := t.fieldsOf(ctx, cl, keys)
	now := t.s.c.Now().UnixMilli()
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, fields := range stored {
		_, e, _ := newest(fields)
		e.Key = keys[i]
		if e.Attr != nil && !t.voidLocked(&e) && !t.over(&e, now) {
			live = append(live, e.Key)
		}
	}
	return live, page.Cursor, err
}
