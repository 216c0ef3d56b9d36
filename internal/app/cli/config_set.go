// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/setting"
	"lateral/internal/transfer/respclient"
)

// A runningService selects the service that a config command reads or changes.
type runningService struct {
	inspect.Locator
	Service string `placeholder:"NAME" help:"The service to ask, if this host has several."`
}

// sendConfig sends LATERAL.CONFIG with the given arguments, and returns the settings in effect
// afterwards.
func (r *runningService) sendConfig(ctx context.Context, words ...string) (settings map[string]cache.Setting, err error) {
	raw, err := (&inspect.Selector{Locator: r.Locator, Service: r.Service}).DialRESP(ctx)
	if err != nil {
		return nil, err
	}
	conn := respclient.New(raw, time.Minute)
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	reply, err := conn.Do(append([]string{"LATERAL.CONFIG"}, words...)...)
	if respclient.Is(err, "ERR unknown command") {
		return nil, &console.Problem{Saw: "the service runs an earlier build", Do: "restart it"}
	}
	if err != nil {
		return nil, &console.Problem{Saw: strings.TrimPrefix(err.Error(), "ERR "), Do: "lateral config show lists the settings", Err: err}
	}
	err = json.Unmarshal([]byte(reply.Text), &settings)
	return settings, err
}

// change sets or unsets a setting, depending on verb, and prints the value in effect afterwards.
func (r *runningService) change(ctx context.Context, s *console.Streams, verb, name string, value ...string) error {
	settings, err := r.sendConfig(ctx, append([]string{verb, name}, value...)...)
	if err != nil {
		return err
	}
	if now, listed := settings[strings.ToLower(name)]; listed {
		s.Out.Printf("%s=%s  # %s\n", name, console.Escape(now.Value), console.Escape(now.Where))
		if verb == "set" && strings.EqualFold(name, setting.RequirePass.Name) && now.Value == "" {
			s.Err.Printf("The user default has no password now.\n")
		}
		return nil
	}
	s.Out.Printf("%s is %s on all hosts\n", name, verb)
	return nil
}

type setCmd struct {
	Name  string `arg:"" help:"As for CONFIG SET."`
	Value string `arg:"" help:"The value; - asks for it, or reads it from standard input, where other users cannot see it."`
	runningService
}

func (*setCmd) Help() string {
	return `Does what CONFIG SET does, and needs no password. The value counts on all hosts,
in place of their flags, and is kept. Only maxmemory and maxclients belong to this
host, and last until it restarts.

Examples:

  lateral config set maxmemory-policy allkeys-lru
  lateral config set requirepass -
  lateral config set -- slowlog-log-slower-than -1`
}

func (c *setCmd) Run(ctx context.Context, s *console.Streams) error {
	value, err := c.value(ctx, s)
	if err != nil {
		return err
	}
	err = c.change(ctx, s, "set", c.Name, value)
	if err == nil && strings.EqualFold(c.Name, "requirepass") {
		c.warnOpenHTTP(ctx, s)
	}
	return err
}

// value returns the new value, reading it from standard input if the argument is "-". On a terminal
// a password must be typed twice, because an unseen typo would lock the applications out.
func (c *setCmd) value(ctx context.Context, s *console.Streams) (string, error) {
	if c.Value != "-" {
		return c.Value, nil
	}
	if s.Interactive() && setting.Lookup(strings.ToLower(c.Name)) != setting.RequirePass {
		return s.ReadLine(ctx, "New "+console.Escape(c.Name))
	}
	value, err := s.ReadSecret(ctx, "New password")
	if err != nil || !s.Interactive() {
		return value, err
	}
	again, err := s.ReadSecret(ctx, "Repeat it")
	if err == nil && again != value {
		err = &console.Problem{Saw: "the two inputs differ", Why: "nothing was changed", Do: "run the command again"}
	}
	return value, err
}

type unsetCmd struct {
	Name string `arg:"" help:"A setting, or users for what ACL commands have changed, except the password of default."`
	runningService
}

func (*unsetCmd) Help() string {
	return `Removes the cluster's value, so that each host's flags count again, or the default.

Examples:

  lateral config unset maxmemory-policy
  lateral config unset users`
}

func (c *unsetCmd) Run(ctx context.Context, s *console.Streams) error {
	err := c.change(ctx, s, "unset", c.Name)
	if err == nil && strings.EqualFold(c.Name, setting.RequirePass.Name) {
		s.Err.Printf("The cluster's password is removed. A host without one in its own flags or files needs no login.\n")
	}
	return err
}
