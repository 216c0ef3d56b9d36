// SPDX-License-Identifier: Apache-2.0

// Package lateral embeds a node of the Lateral clustered cache in a Go program.
//
// A node holds named regions of keys and values in its own memory, and keeps them
// coherent with those of its peers:
//
//	n, err := lateral.Open(ctx, lateral.Config{
//		Regions: []lateral.RegionConfig{{Name: "Users", MaxLife: time.Hour}},
//		Join:    os.Getenv("LATERAL_JOIN"), // from lateral invite; without it the node runs alone
//	})
//	if err != nil { … }
//	defer n.Close()
//	users, err := lateral.In(n, "Users", lateral.JSON[User]())
//	err = users.Put(ctx, "42", User{Name: "Anna"})
//
// All goroutines of a node start in Open and have ended when Close returns.
//
// # Ordered regions
//
// In a region with Mode=ordered one node, the primary, runs every write, and a
// write returns when every ready node has it. Reads use this node's copy. So
// Lock, Modify and Take are right for all nodes. In a partition one side goes
// on; docs/guide/guarantees.md says which, and what two hosts need a witness for.
// docs/jcs/modes.md compares the modes.
//
// # Exact regions
//
// With Mode=exact a majority of the nodes decides every call, so a lock is never
// granted twice, not even in a partition. Without a majority the calls fail.
//
// # The path of a miss
//
// Get looks in memory; if the element is not there, in the auxiliaries of the
// region in the order of the ccf, as far as their settings let it ask, by one
// caller per key; what is found is kept in memory and not sent on. GetOrLoad
// then asks the source, by one loader per key.
//
// In a session region, which is a replicated region with Acks,
// a miss asks every linked peer, whatever AllowGet says, and takes the newest
// answer. docs/jcs/modes.md says what sessions are promised.
//
// # Invalidated regions
//
// In an invalidated region, a value is right as long as every removal
// arrives and none is overtaken by an older value. So the source is changed
// first and the key removed after (Update); what was read before a removal is
// not kept after it (fill tickets, GetOrLoad); what comes from a lagging
// replica of the source is told by its version (GetOrLoadVersion); and while a
// link is down, WhenLinkDown and StaleMax in the ccf say for how long what is
// held may be served.
//
// Not promised: that a Get on another node sees a removal when Remove has
// returned here. It does so when the removal has arrived (Barrier waits for
// that), or, if the link has gone, after LinkTimeout and StaleMax at most. A
// region with Strict=true promises it: see docs/jcs/modes.md.
package lateral
