// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
)

// A Node is a member of a Lateral cluster that runs inside this process. Its methods are safe for
// concurrent use.
type Node struct {
	ownHandle
	n *node.Node
}

type ownHandle = node.NodeHandle

// Open reads the configuration, opens the listeners and joins the cluster. The node runs until ctx
// is done or Close is called. If the ccf files are invalid, the error lists every problem with its
// file and line. If a port is in use, the error identifies its owner. After an error nothing is
// left open.
//
// Open loads the data of regions with Persist from disk, but does not wait for peers. Calls on an
// ordered, replicated or exact region wait until the region has the cluster's data, and fail with
// cache.ErrLoading if that takes too long. See [Region] for the timeouts.
func Open(ctx context.Context, c Config) (*Node, error) {
	settings, err := c.settings()
	if err != nil {
		return nil, err
	}
	n, err := node.Open(ctx, node.Config{Service: c.Service, Host: c.Host, Files: c.Files, CCF: settings, Network: c.Network, Logger: c.Logger, Now: c.Now,
		StateDir: c.StateDir, AppendFsync: c.AppendFsync, MaxMemory: c.MaxMemory, Version: Version,
		LoaderFailed: func(value any, stack []byte) error { return &PanicError{Value: value, Stack: stack} }})
	if err != nil {
		return nil, err
	}
	return &Node{n.Handle(), n}, nil
}

// Close shuts the node down gracefully, in these steps:
//
//   - New writes to ordered regions and to session regions (regions with Acks that send their
//     values to peers) fail with cache.ErrStopping.
//   - Close waits until each ordered, replicated or exact region is held completely by a peer that
//     keeps running. It waits as long as that peer makes progress, and gives up after DrainTimeout
//     without progress. If data was not handed over, the error wraps cache.ErrNotReplicated. The
//     last node of a cluster only logs a warning.
//   - Peers are sent the changes that they have not acknowledged, for at most a second, and then a
//     goodbye message.
//   - The remaining changes of regions with Persist are written to disk. If that fails, or the disk
//     completes nothing for 30 seconds, the error wraps cache.ErrNotPersisted.
//
// When Close returns, all goroutines of the node have exited and all sockets are closed. If the
// node had already stopped, Close returns the reason.
//
// When the context passed to Open is done, the node shuts down in the same way, except that it does
// not wait for the handover to peers.
func (n *Node) Close() error { return n.n.Close() }

// AwaitSuccessors waits for peers that are still copying a region from this node, if no other peer
// has a full replica of that region. Close waits for the same thing, but rejects some writes
// meanwhile. Call AwaitSuccessors before Close to keep serving users during the wait.
func (n *Node) AwaitSuccessors(ctx context.Context) { n.n.AwaitSuccessors(ctx) }

// Done returns a channel that is closed when the node has stopped: after Close, when the context
// passed to Open is done, or after a failure, which Close then returns.
func (n *Node) Done() <-chan struct{} { return n.n.Done() }

// Status returns the node's state and what it knows about its cluster.
func (n *Node) Status() cache.Status { return n.n.Status() }

// Memory returns the memory limit and what counts against it. Status includes the same information,
// but costs more.
func (n *Node) Memory() cache.MemoryStatus { return n.n.Memory() }

// MaxMemory returns the memory limit in bytes, 0 if there is none.
func (n *Node) MaxMemory() int64 { return n.n.MaxMemory() }

// SetMaxMemory changes Config.MaxMemory. If the new limit is lower, it returns after the excess has
// been evicted, as far as that is possible. Other calls are not blocked meanwhile.
func (n *Node) SetMaxMemory(bytes int64) { n.n.SetMaxMemory(bytes) }

// Mesh reports whether the mesh is complete, as far as this node can tell: all expected links
// between the nodes are up, and there is no cache.Fault.
func (n *Node) Mesh() cache.MeshStatus { return n.n.Mesh() }

// WaitComplete waits until at least the given number of nodes (processes, including this one) are
// known and every link between them is up. If ctx is done first, the error says what is missing.
func (n *Node) WaitComplete(ctx context.Context, nodes int) error {
	return n.n.WaitComplete(ctx, nodes)
}

// Ready returns nil if the node is ready to serve requests. That is the case when each region that
// replicates values has been loaded, and compared with every peer that was linked during the
// loading. Until then, the error wraps cache.ErrNotReady and says what each region is missing.
//
// A node that discovers no peer within a second is ready. It waits 30 seconds for peers that are
// known but do not respond. With Mode=ordered or Acks=linked, a node becomes unready again while it
// lags behind its peers. A ready node is not necessarily linked with all others: see
// [Node.WaitComplete].
func (n *Node) Ready() error { return n.n.Ready() }

// WaitReady waits until [Node.Ready] returns nil. If ctx is done first, the error says what is
// missing.
func (n *Node) WaitReady(ctx context.Context) error { return n.n.WaitReady(ctx) }

// Barrier waits until every linked peer has applied the writes made on this node before the call,
// or until ctx is done.
func (n *Node) Barrier(ctx context.Context) error { return n.n.Barrier(ctx) }

// Attributes returns a region's default attributes, which apply to elements that are put without
// any.
func (n *Node) Attributes(region string) (cache.Attributes, error) { return n.n.Attributes(region) }

// Do runs a command on the region that c names. It is the untyped entry point for servers built on
// a node, such as an HTTP API. A Get or Touch that misses in memory queries the region's
// auxiliaries.
func (n *Node) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	return encodeCollections(n.n.Do(ctx, c))
}

// WatchRegion subscribes to the events of the named region. The parameter room is the number of
// events that the watcher can buffer. WatchRegion is the untyped entry point for servers built on a
// node; applications use [Region.Watch].
func (n *Node) WatchRegion(name string, room int) (cache.Watcher, error) {
	return newEncodingWatcher(n.n.WatchRegion(name, room))
}

// Verify compares the replicas of a region on all members, without stopping writers. If region is
// "", it checks every replicated region. Replicas are equal if none of them lacks a write made
// before the call. The result lists the members that could not be queried, and in that case the
// verdict is never "equal".
//
// Verify takes a few round trips, and up to five seconds more if changes are still in flight and
// ctx allows. If repair is true, differing replicas are synchronized and verified again.
func (n *Node) Verify(ctx context.Context, region string, repair bool) (cache.Verification, error) {
	return n.n.Verify(ctx, region, repair)
}

// Explain reports what this node, its linked peers, its disks and its remote tiers know about a
// key, and which rules decide the result of a Get. It waits for peers as long as ctx allows, but at
// most six seconds. It waits for a remote tier as long as a Get does (GetTimeoutMillis).
func (n *Node) Explain(ctx context.Context, region, key string) (cache.Explanation, error) {
	return n.n.Explain(ctx, region, key)
}

// AskJava queries every Java node that shares a region for what it holds in memory and on disk. c
// must be a Keys or GetMatching command with Region and Pattern set. The answers are not cached,
// and each shows the moment at which that node replied. Together they are limited to 256 MiB. Apart
// from AskJava, Java nodes are queried only by reads that miss, and only if the ccf
// allows it (AllowGet, PutOnlyMode).
//
// If a node cannot be queried, its entry has the reason in Err: the node is not connected, did not
// answer within 10 seconds, or runs a JCS before 1.3.3, which supports neither query. No JCS 1.3
// has getKeySet, so from 1.3.3 on the keys are fetched with their values, which are then discarded.
//
// Queries have side effects on a Java node. Fetching an element counts as an access and resets its
// idle time. An expired element is removed, and JCS sends that removal to all its peers. Since JCS
// 2, listing keys is not an access. JCS 3 answers queries on the thread that applies changes, so
// incoming changes wait meanwhile.
//
// Pattern is a regular expression that must match the whole key; "" matches every key. For
// GetMatching, the Java node evaluates the pattern in Java's syntax against Java's text for a key,
// so "group/name" does not match the keys of groups. Before JCS 2, the same is true for Keys.
//
// AskJava fails if the region does not exist, if this node only observes the region and so sends no
// queries (ListenOnly, cache.ErrObserved), if the pattern or operation is invalid, or with
// cache.ErrClosed.
func (n *Node) AskJava(ctx context.Context, c cache.Command) ([]cache.JavaHeld, error) {
	return n.n.AskJava(ctx, c)
}

// Silent returns the unreachable members: the nodes that still count as members although this node
// has no link to them. Until they return or are dropped with [Node.Forget], tombstones are kept for
// them, and strict regions are not served from memory.
func (n *Node) Silent() []cache.SilentMember { return n.n.Silent() }

// Acknowledge clears, on all hosts, the alert about keys that the backing tier has lost.
func (n *Node) Acknowledge() error { return n.n.Acknowledge() }

// Forget tells all members that an unreachable member is gone permanently. member is an ID,
// host/service (all endpoints of that service) or host/service.endpoint. Use it for machines that
// were destroyed. It is not needed for a service that restarts on the same host and port, which is
// recognized automatically, or for one that stops cleanly. The caller must be sure that the process
// has exited. If it is still alive, it joins as a new member when it reaches the others.
//
// If the member is a missing host of the ordered regions, it is also removed from their member
// list, as with RemoveHost.
//
// Forget returns the members that were forgotten. The error is cache.ErrNoMember if no unreachable
// member has that name.
func (n *Node) Forget(member string) ([]cache.SilentMember, error) { return n.n.Forget(member) }
