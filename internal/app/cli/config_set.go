// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/keyloss"
	"lateral/internal/redis/setting"
	"lateral/internal/transfer/respclient"
)

// A runningService selects the service that a config command reads or changes.
type runningService struct {
	inspect.Locator
	Service string `placeholder:"NAME" help:"The service to ask, if this host has several."`
}

func (r *runningService) selector() *inspect.Selector {
	return &inspect.Selector{Locator: r.Locator, Service: r.Service}
}

// sendConfig sends LATERAL.CONFIG with the given arguments, and returns the settings in effect
// afterwards.
func (r *runningService) sendConfig(ctx context.Context, words ...string) (settings map[string]cache.Setting, err error) {
	err = r.askConfig(ctx, &settings, words...)
	return settings, err
}

// askConfig sends LATERAL.CONFIG with the given arguments, and decodes the JSON of its reply.
func (r *runningService) askConfig(ctx context.Context, into any, words ...string) error {
	raw, err := r.selector().DialRESP(ctx)
	if err != nil {
		return err
	}
	conn := respclient.New(raw, time.Minute)
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	reply, err := conn.Do(append([]string{"LATERAL.CONFIG"}, words...)...)
	if respclient.Is(err, "MISCONF") {
		return &console.Problem{Saw: strings.TrimPrefix(err.Error(), "MISCONF "), Err: err}
	}
	if err != nil {
		return &console.Problem{Saw: strings.TrimPrefix(err.Error(), "ERR "), Do: "lateral config show lists the settings", Err: err}
	}
	return json.Unmarshal([]byte(reply.Text), into)
}

// A settingChange holds the flags that config set and config unset share.
type settingChange struct {
	keyGuard
	runningService
}

// change sets or unsets a setting, depending on verb, under the rule for destructive commands.
func (c *settingChange) change(ctx context.Context, s *console.Streams, verb, name string, value ...string) error {
	current := setting.CurrentName(strings.ToLower(name))
	if !keyloss.Watches(current) {
		return c.send(ctx, s, verb, name, value...)
	}
	before, err := c.sendConfig(ctx, "show")
	if err != nil {
		return err
	}
	step := keyloss.Request{Unset: []string{current}}
	if verb == "set" {
		step = keyloss.Request{Set: map[string]string{current: value[0]}}
	}
	outcome, err := c.protect(ctx, s, c.selector(), step)
	if err != nil {
		return err
	}
	// A plain "set" saves the endangered keys too, so use "store" if protect has dealt with them.
	if verb == "set" && (outcome.Point != "" || (c.Force && outcome.NotKept != "")) {
		verb = "store"
	}
	err = c.send(ctx, s, verb, name, value...)
	if err != nil || len(outcome.Effects) == 0 {
		return err
	}
	undo := []string{commandLine(c.selector(), "config", "unset", current)}
	old := before[current]
	if setting.Lookup(current).Scope == setting.Host || old.Where == settingstore.Source || old.Where == settingstore.ProposedSource {
		undo[0] = commandLine(c.selector(), "config", "set", current, old.Value)
	}
	// The database may have been full under its old limit too, so the restore must be allowed to evict.
	if outcome.Point != "" {
		printRestore(s.Err, c.selector(), outcome, undo, "--evict")
		s.Err.Printf("That restore overwrites no key, but also brings back keys that clients have deleted in the meantime.\n")
		return nil
	}
	printUndo(s.Err, undo...)
	return nil
}

// decimalSize matches the sizes that CONFIG SET and the flag --maxmemory read differently.
var decimalSize = regexp.MustCompile(`(?i)[kmg]$`)

// send sends a change of a setting to the service, and prints the value in effect afterwards.
func (r *runningService) send(ctx context.Context, s *console.Streams, verb, name string, value ...string) error {
	settings, err := r.sendConfig(ctx, append([]string{verb, name}, value...)...)
	if err != nil {
		return withNearestSetting(err, name)
	}
	if now, listed := settings[strings.ToLower(name)]; listed {
		s.Out.Printf("%s=%s  # %s\n", name, console.Escape(now.Value), console.Escape(now.Where))
		if strings.EqualFold(name, setting.MaxMemory.Name) && len(value) > 0 && decimalSize.MatchString(value[0]) {
			s.Err.Printf("%s is %s bytes here, as in Redis. For powers of 1024, as in --maxmemory, write %[1]sb.\n", console.Escape(value[0]), console.Escape(now.Value))
		}
		if verb == "set" && strings.EqualFold(name, setting.RequirePass.Name) && now.Value == "" {
			s.Err.Printf("The user default has no password now.\n")
		}
		return nil
	}
	if verb != "unset" {
		verb = "set"
	}
	s.Out.Printf("%s is %s on all hosts\n", name, verb)
	return nil
}

// withNearestSetting adds the name that was probably meant to the error about an unknown setting.
func withNearestSetting(err error, name string) error {
	p, refused := errors.AsType[*console.Problem](err)
	// The service adds a remark in brackets if it knows the name.
	if !refused || !strings.HasPrefix(p.Saw, "Unknown option") || strings.HasSuffix(p.Saw, ")") {
		return err
	}
	var names []string
	for _, s := range setting.All() {
		names = append(names, s.Name)
	}
	if near := ccf.Nearest(name, names); near != "" {
		p.Saw += "; did you mean " + near + "?"
	}
	return p
}

type setCmd struct {
	Name  string `arg:"" help:"The name of the setting, as for CONFIG SET."`
	Value string `arg:"" help:"The new value. With -, it is read from the terminal or standard input, where other users cannot see it."`
	settingChange
}

func (*setCmd) Help() string {
	return `Changes a setting as CONFIG SET does, but needs no password. The value applies to all
hosts, overrides their flags, and survives restarts. The exceptions are maxmemory and
maxclients, which apply only to this host, and only until it restarts.

Settings such as bind, port and appendonly are read at startup. Set them as variables
in /etc/lateral/flags, for example LATERAL_BIND=10.0.0.1, and restart the host.

The setting sql-witness lets a SQL server decide which of two hosts continues after a
failure. Its value is a URL such as mysql://USER:PASSWORD@HOST/DATABASE, the same with
postgres://, or off. Give it a SQL user of its own; at a prompt, the command shows the
statements. Nothing changes unless both hosts can use the same server.

At a prompt, the command asks before a change that evicts keys, deletes saved states,
shortens the period that backups cover, locks clients out, or removes the SQL witness.
It also asks before it accepts a SQL server that runs on one of the two hosts.
It saves the keys that may be evicted, and prints how to undo the change.

Exit status: 0 changed; 1 not confirmed; 2 refused.

Examples:

  lateral config set maxmemory-policy allkeys-lru
  lateral config set maxmemory-db1 512mb
  lateral config set requirepass -
  lateral config set sql-witness -
  lateral config set -- slowlog-log-slower-than -1`
}

func (c *setCmd) Run(ctx context.Context, s *console.Streams) error {
	if strings.EqualFold(c.Name, witnessadmin.Name) {
		return c.setWitness(ctx, s, c.Value)
	}
	value, err := c.value(ctx, s)
	if err != nil {
		return err
	}
	return c.change(ctx, s, "set", c.Name, value)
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
	Name string `arg:"" help:"The name of a setting. The name users undoes all changes made by ACL commands, except the password of the user default."`
	settingChange
}

func (*unsetCmd) Help() string {
	return `Removes the cluster-wide value. Each host then uses its own flag or the default.

Examples:

  lateral config unset maxmemory-policy
  lateral config unset users`
}

func (c *unsetCmd) Run(ctx context.Context, s *console.Streams) error {
	if strings.EqualFold(c.Name, witnessadmin.Name) {
		return c.setWitness(ctx, s, witnessadmin.Off)
	}
	if strings.EqualFold(c.Name, "users") {
		err := c.confirmLoss(ctx, s, "This deletes the users and rules that ACL commands have created, on all hosts.", irreversible(""))
		if err != nil {
			return err
		}
	}
	err := c.change(ctx, s, "unset", c.Name)
	if err == nil && strings.EqualFold(c.Name, setting.RequirePass.Name) {
		s.Err.Printf("The cluster's password is removed. A password in a host's own flags or files still protects all hosts; remove it there, and repeat this command.\n")
	}
	return err
}
