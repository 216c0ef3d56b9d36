// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"context"
	"strconv"
	"strings"
)

// Replication is what INFO says about a server and its replicas.
type Replication struct {
	Run      string // run_id of the process
	History  string // master_replid; offsets are comparable only within one history
	IsMaster bool
	Offset   uint64 // master_repl_offset: the current end of the server's replication stream
	Syncs    uint64 // how often a replica has attached to this process
	// Acked has, for each connected replica, the offset that it has acknowledged. That is 0 during a full sync.
	Acked []uint64
	// PreviousHistory is master_replid2, or "". It is the replication ID that the server had before
	// a promotion or a partial sync gave it a new one.
	PreviousHistory string
}

// Replication parses the text. known is false if the server does not describe its replication.
func (i Info) Replication() (r Replication, known bool) {
	r = Replication{Run: i.Field("run_id"), History: i.Field("master_replid"), IsMaster: i.Field("role") == "master",
		Offset: i.Number("master_repl_offset"), Syncs: i.Number("sync_full") + i.Number("sync_partial_ok")}
	if previous := i.Field("master_replid2"); strings.Trim(previous, "0") != "" { // Valkey shows none as zeros
		r.PreviousHistory = previous
	}
	for n := range min(i.Number("connected_slaves"), maxNodes) {
		// The line is like slave0:ip=10.0.0.8,port=6379,state=online,offset=4711,lag=0.
		line := "," + i.Field("slave"+strconv.FormatUint(n, 10)) + ","
		var acked uint64
		if strings.Contains(line, ",state=online,") {
			_, rest, _ := strings.Cut(line, ",offset=")
			offset, _, _ := strings.Cut(rest, ",")
			acked, _ = strconv.ParseUint(offset, 10, 64)
		}
		r.Acked = append(r.Acked, acked)
	}
	return r, i.Field("role") != ""
}

// RequestAcks asks the replicas of a master to acknowledge their offsets now, which they otherwise
// do once a second. It does not wait: the next INFO shows the result.
//
// It sends WAIT, because a master requests acknowledgements whenever a WAIT blocks. WAIT would
// normally return at once here, since this connection has written nothing. Asking for more replicas
// than can exist makes it block.
func (c *Client) RequestAcks(ctx context.Context, addr string) {
	to := endpoint{addr, forAcks}
	conn := c.connectionTo(to)
	first := conn != nil && conn.probing.CompareAndSwap(false, true)
	if !first {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.connections == nil { // Close is already waiting for the tasks
		return
	}
	c.tasks.Go(func() {
		defer conn.probing.Store(false)
		c.exchange(ctx, to, c.maxWait(), Command{"WAIT", strconv.Itoa(maxNodes), "1"})
	})
}
