// SPDX-License-Identifier: Apache-2.0

package resptest

import (
	"context"
	"log/slog"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/wire"
)

// A Client runs Redis commands in a keyspace session, without a connection. It is a minimal
// command.Host: it supports no subscriptions, and a command that would block replies "blocked".
type Client struct {
	command.Runner
	Out       wire.Writer
	Watched   keyspace.Watchlist
	Published []string // one "channel message" entry per published message
}

// NewClient returns a client of a Keyspace.
func NewClient(k *keyspace.Keyspace) *Client {
	c := &Client{}
	c.Runner = command.Runner{
		Session:     k.NewSession(context.Background(), 1, c),
		Table:       command.NewTable(nil),
		Host:        c,
		Scripts:     &command.Scripts{},
		Libraries:   library.NewRegistry(settingstore.New(settingstore.Config{}), func() error { return nil }),
		LibraryHost: c,
		ScriptTime:  time.Minute,
		Logger:      slog.New(slog.DiscardHandler),
	}
	return c
}

// Do runs a request and returns its reply in the format of Show. Afterwards it overwrites args, as
// the next request on a real connection would, to expose code that keeps a reference to them.
func (c *Client) Do(args [][]byte) string {
	c.Out.Truncate(0)
	cmd := c.Table.Lookup(args[0])
	switch {
	case cmd == nil:
		c.Fail(&c.Out, command.Unknown(args))
	case !cmd.AcceptsArgCount(len(args)):
		c.Fail(&c.Out, cmd.WithCommandName(command.ErrArity))
	default:
		c.Session.ReadClock()
		c.Run(cmd, &c.Out, args)
	}
	// If the command wants to block, cancel the wait at once.
	if waiter := c.Session.TakeWaiter(); waiter != nil {
		ctx, withdraw := context.WithCancel(context.Background())
		withdraw()
		waiter.Wait(ctx)
		c.Out.Simple("blocked")
	}
	for _, arg := range args {
		for i := range arg {
			arg[i] = borrow.Poison
		}
	}
	return Show(c.Out.B)
}

func (c *Client) String() string   { return "test" }
func (c *Client) Failed(error)     {}
func (c *Client) Subscribed() bool { return false }
func (c *Client) Unwatch()         { c.Watched = keyspace.Watchlist{} }

func (c *Client) AdmitFromScript(*command.Command, [][]byte) error { return nil }

func (c *Client) Interruptible(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx, cancel
}

func (c *Client) Publish(args [][]byte, _ bool) (int, error) {
	c.Published = append(c.Published, string(args[1])+" "+string(args[2]))
	return 0, nil
}

func (c *Client) Watch(w *wire.Writer, keys [][]byte) error {
	w.OK()
	return c.Watched.Add(c.Session, keys)
}

func (c *Client) AwaitLibraries() error     { return nil }
func (c *Client) RemoteCall() *library.Call { return nil }

func (c *Client) ChangeLibraries(edit library.Edit) error {
	return c.Libraries.Change(context.Background(), edit)
}
