// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/app/node"
	"lateral/internal/db/tieradmin"
)

// A Node is one service's member of the cluster. Its methods may be called by
// many goroutines at once.
type Node struct {
	ownHandle
	n        *node.Node
	channels Channels
}

type ownHandle = node.OwnHandle

// Open reads the configuration, opens the listeners and joins the cluster. The
// node runs until ctx ends or Close is called. An error names everything that
// is wrong with the files, with file and line; a port that is taken is an
// error that names its owner. After an error nothing is left open.
//
// Open reads the data of regions with Persist, but does not wait for peers.
// Calls on an ordered, replicated or exact region wait
// until it has the cluster's data, and fail with cache.ErrLoading after four seconds.
func Open(ctx context.Context, c Config) (*Node, error) {
	settings, err := c.settings()
	if err != nil {
		return nil, err
	}
	n, err := node.Open(ctx, node.Config{Service: c.Service, Host: c.Host, Files: c.Files, CCF: settings, Network: c.Network, Logger: c.Logger, Now: c.Now,
		StateDir: c.StateDir, MaxMemory: c.MaxMemory, Version: Version,
		LoaderFailed: func(value any, stack []byte) error { return &PanicError{Value: value, Stack: stack} }})
	if err != nil {
		return nil, err
	}
	return &Node{n.Handle(), n, Channels{n.Channels()}}, nil
}

// Close leaves the cluster. It refuses new writes of sessions (regions with Acks
// whose values travel) and to ordered regions with cache.ErrStopping, and waits until
// a peer that stays holds all of each ordered, replicated or exact region: for as long
// as that peer makes progress, and for DrainTimeout without any. What it has not taken
// over is an error that wraps cache.ErrNotReplicated. The last node only logs a warning.
// Then peers are sent what they have not acknowledged (for at most a second)
// and a goodbye. When it returns every goroutine of the node has ended and
// every socket is closed. It returns why the node had ended before, if it had.
//
// Last, the remaining changes of regions with Persist are written. If that fails, or the disk
// finishes nothing for 30 seconds, the error wraps cache.ErrNotPersisted.
//
// When the context of Open ends the node ends in the same way, but for the
// handover: nothing is waited for.
func (n *Node) Close() error { return n.n.Close() }

// AwaitSuccessors is for a program that is about to call Close and wants to serve
// its users until then. It waits while a peer is loading a replicated region of
// which no other peer has a full copy; Close would wait for the same.
func (n *Node) AwaitSuccessors(ctx context.Context) { n.n.AwaitSuccessors(ctx) }

// Done is closed when the node has ended, by Close, by the context of Open or
// by a failure, which Close then returns.
func (n *Node) Done() <-chan struct{} { return n.n.Done() }

// Status returns the node as it sees itself and its cluster.
func (n *Node) Status() cache.Status { return n.n.Status() }

// Memory returns the memory limit and what counts against it. It is a part of Status,
// and cheaper than all of that.
func (n *Node) Memory() cache.MemoryStatus { return n.n.Memory() }

// MaxMemory returns the memory limit in bytes, 0 if there is none.
func (n *Node) MaxMemory() int64 { return n.n.MaxMemory() }

// SetMaxMemory changes Config.MaxMemory. It returns when what exceeds a lower limit has been
// evicted, as far as that is possible; other calls go on meanwhile.
func (n *Node) SetMaxMemory(bytes int64) { n.n.SetMaxMemory(bytes) }

// SetMemoryOverhead makes room for memory that the program has lost, such as to fragmentation of
// the heap. Elements get that much less, but at least half of their share.
func (n *Node) SetMemoryOverhead(bytes int64) { n.n.SetMemoryOverhead(bytes) }

// Mesh returns whether the mesh is complete, as far as this node can tell.
func (n *Node) Mesh() cache.MeshStatus { return n.n.Mesh() }

// WaitComplete returns when at least the given number of nodes (processes,
// this one included) are known and every link between them is up, or when ctx
// ends; then the error says what is missing.
func (n *Node) WaitComplete(ctx context.Context, nodes int) error {
	return n.n.WaitComplete(ctx, nodes)
}

// Ready returns nil once the node may be given work: each region whose values
// travel has been filled and compared with every peer that it was linked with
// meanwhile. Before, the error (a cache.ErrNotReady) says what is missing, by
// region. A node that hears of no peer for a second is ready; peers that are
// known but silent are waited for for 30 seconds. With Mode=ordered or Acks=linked a node is
// unready again while it does not keep up with its peers. Ready does not mean complete:
// see WaitComplete.
func (n *Node) Ready() error { return n.n.Ready() }

// WaitReady returns when the node is ready, or when ctx ends; then the error
// says what is missing.
func (n *Node) WaitReady(ctx context.Context) error { return n.n.WaitReady(ctx) }

// Progress returns a number that changes while regions are being loaded, handed over, or
// written by Close. A supervisor may extend its time limits for as long as it does.
func (n *Node) Progress() uint64 { return n.n.Progress() }

// Barrier returns when every linked peer has applied what was written on this
// node before the call, or when ctx ends.
func (n *Node) Barrier(ctx context.Context) error { return n.n.Barrier(ctx) }

// Attributes returns those that a region gives elements put without their own.
func (n *Node) Attributes(region string) (cache.Attributes, error) { return n.n.Attributes(region) }

// Do carries out a command; it is what fronts are handed. A Get or a Touch that
// memory cannot answer asks the region's auxiliaries.
func (n *Node) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	return encodeCollections(n.n.Do(ctx, c))
}

// WatchRegion opens a queue of at most room events of a region, by name; it is
// what fronts are handed.
func (n *Node) WatchRegion(name string, room int) (cache.Watcher, error) {
	return newEncodingWatcher(n.n.WatchRegion(name, room))
}

// Verify compares the replicas of a region, or with "" of every replicated
// region, on all members, while writers go on: it is equal if nothing that was
// written before the call is missing on any of them. Members that cannot be
// asked are named, and then the verdict is never that all are equal. It lasts
// as long as a few round trips; where something is still on its way up to five
// seconds more, ctx permitting. With repair, what differs is brought together
// by syncs and verified again.
func (n *Node) Verify(ctx context.Context, region string, repair bool) (cache.Verification, error) {
	return n.n.Verify(ctx, region, repair)
}

// Explain tells what this node and every linked peer, its disks and remote tiers
// know of a key, and which rules decide what a get is answered with. It waits for peers as long
// as ctx allows, six seconds at most, and for a remote tier as long as a get does (GetTimeoutMillis).
func (n *Node) Explain(ctx context.Context, region, key string) (cache.Explanation, error) {
	return n.n.Explain(ctx, region, key)
}

// Survey has all members of each of this node's groups send, listen and dial at
// one time, over the links that there are, and returns what each heard and
// reached. It takes some seconds, and is bounded: per member a few announcements
// and one connection to each other, closed at once. Endpoints that only listen
// have no part in it.
func (n *Node) Survey(ctx context.Context) []cache.Survey { return n.n.Survey(ctx) }

// AskJava asks every Java node that shares a region what it holds in memory and on disk, which
// no other call does but a Get or a Touch that misses, where the ccf lets misses ask
// (AllowGet, PutOnlyMode). c is a Keys or a GetMatching with Region and Pattern; what it
// returns is kept nowhere, and is of the moment at which each node answered. A node that can't
// be asked is in the answer with the reason in Err: one that is not connected, JCS before
// 1.3.3, which knows neither question (its getKeySet has no JCS 1.3 at all: from 1.3.3 keys
// come with their values, which are dropped), and one that has not answered in 10 s. All
// together answer with at most 256 MiB. To be asked for an element is an access at a Java
// node: it renews its idle time, and one that is over its lifetime is removed there, of which
// JCS tells all its peers. Keys are none since JCS 2. JCS 3 looks up what it answers in the
// thread that takes changes, so these wait there meanwhile.
//
// Pattern is a regular expression that the whole key must match, "" is every
// key. Of a GetMatching the Java node applies it, in Java's syntax and to Java's
// text of a key, so it finds no keys of groups as "group/name"; JCS before 2
// does so with Keys, too.
//
// The error is that of a region that is not there or of which this node only listens
// (ListenOnly: it sends no questions; cache.ErrObserved), of a pattern or operation that is
// none, or cache.ErrClosed.
func (n *Node) AskJava(ctx context.Context, c cache.Command) ([]cache.JavaHeld, error) {
	return n.n.AskJava(ctx, c)
}

// Resolve returns the keys that the key of a command stands for if a person has typed it: the text itself, the Java
// objects that are listed under that name (cache.KeyText), and Open-Xchange's key for CONTEXT:ID. It changes nothing.
// The name of an object costs a pass over the region, and the first removal by CONTEXT:ID may query the Java nodes.
func (n *Node) Resolve(ctx context.Context, c cache.Command) (cache.Resolution, error) {
	return n.n.Resolve(ctx, c)
}

// JavaRemovals returns the latest removals that Java nodes have sent for a region, the oldest first. The pattern is
// a regular expression that the whole key must match; "" matches every key. An endpoint remembers 4 MiB of removals.
func (n *Node) JavaRemovals(region, pattern string) ([]cache.JavaRemoval, error) {
	return n.n.JavaRemovals(region, pattern)
}

// Silent returns the members of this node's meshes that count though no link
// leads to them. Until they are back, or Forget, removals are remembered for
// their sake and strict regions are not served from memory.
func (n *Node) Silent() []cache.SilentMember { return n.n.Silent() }

// Acknowledge ends the alerts about writes that were given up after a partition or that the tier has lost, on all hosts, and returns those
// partitions. It removes no file.
func (n *Node) Acknowledge() ([]cache.Partition, error) { return n.n.Acknowledge() }

// Forget tells all members that silent ones are gone for good: the one of an id, or the
// endpoints of a host/service or host/service.endpoint. It is for machines that were
// destroyed: a service that is started again on the same host and port is recognised by
// itself, and one that stops says goodbye. The caller vouches that the process has ended. One
// that lives joins again as a new member when it reaches the others.
//
// A missing host of the ordered regions is also removed, as by RemoveHost.
//
// It returns the members that were forgotten; its error is cache.ErrNoMember if no silent one
// is called that.
func (n *Node) Forget(member string) ([]cache.SilentMember, error) { return n.n.Forget(member) }

// Incomplete says in words what a mesh lacks, nil if nothing.
func Incomplete(st cache.MeshStatus, nodes int) error { return node.Incomplete(st, nodes) }

// ProbeRemote connects with a remote tier as a node would and returns the masters
// whose invalidations arrive, or why not. It waits until ctx ends, and leaves nothing open.
func ProbeRemote(ctx context.Context, c *ccf.Remote) (masters []string, err error) {
	return tieradmin.ProbeRemote(ctx, c)
}

// HasRegion reports whether a region exists on this node, without creating it.
func (n *Node) HasRegion(name string) bool { return n.n.HasRegion(name) }
