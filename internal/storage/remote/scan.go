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
// and is valid on every node. A key may come twice. The first page also has the keys that wait in the queue.
func (t *Tier) Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error) {
	t.s.awaitTried(ctx)
	masters := t.s.trackedMasters()
	if len(masters) == 0 {
		return nil, 0, ErrDown
	}
	sum := uint64(crc32.ChecksumIEEE([]byte(strings.Join(masters, ","))))%(masterMask-maxMasters) + 1
	index, at := cursor&masterMask-sum, cursor>>masterBits
	if index >= uint64(len(masters)) {
		index, at = 0, 0
	}
	if index == 0 && at == 0 {
		keys = t.pendingKeys()
	}
	page, at, err := t.s.scanMaster(ctx, masters[index], t.hash+":", at, min(max(n, 1), maxScanned))
	if err != nil {
		return nil, 0, err
	}
	if at>>cursorBits != 0 {
		return nil, 0, fmt.Errorf("the cursor of %s has more than %d bits", masters[index], cursorBits)
	}
	heads, err := t.Heads(ctx, append(keys, page...), false)
	keys = keys[:0]
	for i := range heads {
		keys = append(keys, heads[i].Key)
	}
	if at == 0 {
		index++
	}
	if err != nil || index == uint64(len(masters)) {
		return keys, 0, err
	}
	return keys, at<<masterBits | (index + sum), nil
}

func (s *Server) trackedMasters() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.trackers))
}

// master returns the client that reaches one master alone.
func (s *Server) master(addr string) (valkey.Client, error) {
	cl, err := s.data()
	if err != nil || cl.Mode() != valkey.ClientModeCluster {
		return cl, err
	}
	if node := cl.Nodes()[addr]; node != nil {
		return node, nil
	}
	return nil, fmt.Errorf("%w: no connection with %s", ErrDown, addr)
}

// scanMaster returns a page of the keys of one master that begin with a prefix, without that.
func (s *Server) scanMaster(ctx context.Context, addr, prefix string, at uint64, n int) (keys []string, next uint64, err error) {
	ctx, cancel := s.within(ctx, s.c.Timeout)
	defer cancel()
	cl, err := s.master(addr)
	if err != nil {
		return nil, 0, err
	}
	page, err := cl.Do(ctx, cl.B().Scan().Cursor(at).Match(glob(prefix)+"*").Count(int64(n)).Build()).AsScanEntry()
	if err != nil {
		return nil, 0, s.failed(err)
	}
	for i, key := range page.Elements {
		page.Elements[i] = strings.TrimPrefix(key, prefix)
	}
	return page.Elements, page.Cursor, nil
}
