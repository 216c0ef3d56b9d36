// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"lateral/internal/redis/acl"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/handover"
	"lateral/internal/redis/resp/pubsub"
)

// A protocolState is the part of a connection's state that determines what a request does and how it is answered.
// It is a small value that refers only to immutable data, so a copy can be kept, compared and restored:
//
//   - A request that waits for a commit keeps the state in which it ran. If a failover undoes the request, it is
//     forwarded in that state (commit.go).
//   - At a restart, the next process gets the state through saveTo and restoreFrom.
//   - RESET sets the state of a new connection.
//   - CLIENT LIST shows the copy that was published with the client's last reply.
//
// The state leaves out what is registered elsewhere, and so cannot be copied: subscriptions, tracking options,
// MONITOR, and the transaction with its watched keys.
type protocolState struct {
	// The client keeps each of these fields in the component that acts on it.
	selected      keyspace.Selection
	login         *acl.HostLogin
	authenticated bool
	resp3         bool

	protocolOptions
}

// protocolOptions holds the fields of protocolState that the client keeps itself.
type protocolOptions struct {
	replyMode     replyMode
	caching       pubsub.Caching
	readsReplicas bool // set by READONLY
	labels        *clientLabels
}

// clientLabels holds what a client has said about itself. It is immutable; see changeLabels.
type clientLabels struct{ name, libName, libVersion string }

var noLabels clientLabels

// changeLabels gives the client a copy of its labels, and returns the copy for the caller to change.
func (o *protocolOptions) changeLabels() *clientLabels {
	o.labels = new(*o.labels)
	return o.labels
}

// A replyMode is the state of CLIENT REPLY.
type replyMode byte

const (
	replyOn       replyMode = iota
	replyOff                // no request is answered
	replySkipNext           // the next request is not answered
	replySkipping           // the request whose reply is skipped is running
)

func (c *client) protocolState() protocolState {
	return protocolState{c.session.Selection(), c.access.login.Load(), c.authenticated, c.out.RESP3, c.protocolOptions}
}

func (c *client) setProtocolState(s protocolState) {
	c.session.Restore(s.selected)
	c.access.login.Store(s.login)
	c.access.setAuthenticated(s.authenticated)
	c.setProtocol(s.resp3)
	c.protocolOptions = s.protocolOptions
}

func (c *client) setProtocol(resp3 bool) {
	c.out.RESP3 = resp3
	c.pubsub.Pushes.SetProtocol(resp3)
}

func protocolVersion(resp3 bool) int64 {
	if resp3 {
		return 3
	}
	return 2
}

// resetProtocolState gives the client the state of a new connection. As in Redis, it keeps the client library's
// name and version.
func (c *client) resetProtocolState() {
	c.session.Reset()
	s := protocolState{selected: c.session.Selection(), protocolOptions: protocolOptions{labels: c.labels}}
	s.login, s.authenticated = c.access.logInAsDefault()
	s.changeLabels().name = ""
	c.setProtocolState(s)
}

// saveTo writes the state in the format that the next process reads. restart.SavePubSub writes s.caching.
func (s protocolState) saveTo(saved *handover.Client) {
	saved.Database, saved.RESP3, saved.ReadsReplicas = s.selected.Database().Index, s.resp3, s.readsReplicas
	saved.Authenticated, saved.User, saved.Password = s.authenticated, []byte(s.login.User().Name), s.login.Password[:]
	saved.Name, saved.LibName, saved.LibVersion = []byte(s.labels.name), []byte(s.labels.libName), []byte(s.labels.libVersion)
	switch s.replyMode {
	case replyOff:
		saved.Replies = handover.RepliesOff
	case replySkipNext, replySkipping:
		saved.Replies = handover.SkipsNext
	}
}

// restoreFrom gives a new client the state that the previous process has saved. It returns false if the database
// or the user does not exist. It does not check the password.
func (c *client) restoreFrom(saved *handover.Client) (restored bool) {
	selected := c.session.TrySelect(int64(saved.Database))
	s := c.protocolState()
	if saved.Authenticated {
		s.login, s.authenticated = c.server.host.Users.Login(string(saved.User), acl.Password(saved.Password)), true
	}
	if !selected || s.login == nil {
		return false
	}
	s.resp3, s.readsReplicas = saved.RESP3, saved.ReadsReplicas
	s.labels = &clientLabels{string(saved.Name), string(saved.LibName), string(saved.LibVersion)}
	s.caching.Excepted = saved.Tracking != nil && saved.Tracking.Excepted
	s.replyMode = map[handover.ReplyMode]replyMode{handover.RepliesOff: replyOff, handover.SkipsNext: replySkipNext}[saved.Replies]
	c.setProtocolState(s)
	return true
}
