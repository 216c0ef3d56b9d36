// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/secret"
	"lateral/internal/db/backing"
	"lateral/internal/ops/inspect"
	"lateral/internal/transfer/respclient"
)

type tierCmd struct {
	Action  string   `arg:"" optional:"" enum:",on,off,accept" default:"" help:"on, off or accept. Without an action, the command shows the state of the tier."`
	Servers []string `arg:"" optional:"" help:"HOST:PORT of some nodes of a Valkey Cluster, of one server, or of the Sentinels."`

	Prefix  string `placeholder:"TEXT" default:"lateral" help:"The prefix of the keys in Valkey; default ${default}. Each cluster needs its own prefix."`
	Merge   bool   `xor:"keys" help:"Adopt the keys that Valkey already has with the prefix, for example after the loss of all hosts."`
	Replace bool   `xor:"keys" help:"Delete the keys that Valkey already has with the prefix."`
	Force   bool   `xor:"keys" help:"Discard the keys of a tier that is lost, and continue with the given servers or without a tier."`

	Sentinel             string `placeholder:"NAME" help:"The servers are Sentinels, which monitor the master with this name."`
	SentinelPasswordFile string `placeholder:"FILE" help:"A file with the Sentinels' password, or - to be asked for it. The password is sent to all hosts."`

	User         string `placeholder:"NAME" help:"Valkey's ACL user."`
	PasswordFile string `placeholder:"FILE" help:"A file with Valkey's password, or - to be asked for it. The password is sent to all hosts."`
	TLS          bool   `name:"tls" help:"Connect with TLS; --ca-file and --cert-file imply it."`
	CAFile       string `name:"ca-file" placeholder:"FILE" help:"The certificate authority of Valkey's certificates. It is sent to all hosts."`
	CertFile     string `placeholder:"FILE" help:"A client certificate. Every host must have it at this path."`
	KeyFile      string `placeholder:"FILE" help:"The key of the client certificate. Every host must have it at this path."`

	confirmation
	inspect.Selector
}

func (*tierCmd) Help() string {
	return `With a tier, Valkey holds all keys, and each host's memory is a cache of them.
Clients still connect to Lateral, and keep working while the keys are copied. The
tier is a cluster-wide setting, so new hosts use it too. Valkey has the only copy
of most keys, so give it replicas, persistence and maxmemory-policy noeviction.

lateral tier off copies the keys back if they fit on every host, and leaves the keys
in Valkey unchanged. If Valkey is gone, --force keeps the keys that the primary holds.
To change the address or the password of a tier, turn the tier on again. If you
interrupt the command, the cluster continues with the change.

The hosts never return to a master that a failover has replaced. If Valkey was set
up again and lateral status reports an older master, lateral tier accept uses it.

accept, --force and --replace cannot be undone, so at a prompt the command asks first.

Examples:

  lateral tier on 10.0.0.7:7000,10.0.0.8:7000
  lateral tier on --sentinel mymaster 10.0.0.7:26379,10.0.0.8:26379
  lateral tier
  lateral tier off`
}

func (c *tierCmd) Run(ctx context.Context, s *console.Streams) error {
	request, err := c.request(ctx, s)
	if err != nil {
		return err
	}
	if err := c.confirmLoss(ctx, s, tierEffects(request)...); err != nil {
		return err
	}
	raw, err := c.DialRESP(ctx)
	if err != nil {
		return err
	}
	conn := respclient.New(raw, 0)
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	report, err := askTier(conn, request)
	// Turning the tier on or off continues in the background, so poll until it has finished. Keep
	// the warning from the first reply.
	if err == nil && request.Action != backing.Show {
		warning := report.Warning
		report, err = awaitStage(ctx, conn, s, report)
		report.Warning = warning
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return &console.Problem{Saw: "interrupted; the cluster continues with the change", Do: "lateral tier shows the progress"}
	case err != nil:
		return err
	case request.Action == backing.TurnOff && report.Stage != backing.Off:
		return &console.Problem{Saw: "the tier stays on", Why: console.Escape(report.Undone), Do: "raise maxmemory on every host, or remove keys"}
	case request.Action == backing.TurnOn && report.Stage != backing.On:
		return &console.Problem{Saw: "the tier has been turned off meanwhile"}
	case c.JSON:
		return s.Out.JSON(report)
	}
	if request.Action == backing.TurnOff && report.Forced {
		s.Out.Printf("kept %s, from the memory of the primary and, as far as memory allowed, from the masters that answer; all other keys are discarded\n", console.Count(report.Keys, "key"))
	}
	if report.Warning != "" {
		s.Err.Printf("warning: %s\n", console.Escape(report.Warning))
	}
	s.Out.Printf("%s\n", console.Escape(describeTier(report)))
	if report.Stage != backing.On && report.Stage != backing.Off {
		s.Out.Printf("%s\n", console.Escape(describeProgress(report)))
	}
	return nil
}

// tierEffects describes which keys a request discards. They cannot be saved first, because they are
// either lost already or not the cluster's.
func tierEffects(r backing.Request) []string {
	switch {
	case r.Action == backing.Accept:
		return []string{"This switches to an older master of the tier, and discards the writes that only the newer master has. " + irreversible("")}
	case r.Force:
		return []string{"This discards all keys that cannot be fetched from the present tier. " + irreversible("")}
	case r.Replace:
		return []string{fmt.Sprintf("This deletes all keys with the prefix %q from %s. %s", r.Server.KeyPrefix, strings.Join(r.Server.Servers, ","), irreversible(""))}
	}
	return nil
}

// request validates the flags and builds the LATERAL.TIER request from them.
func (c *tierCmd) request(ctx context.Context, s *console.Streams) (r backing.Request, err error) {
	switch {
	case c.Action == "on" && len(c.Servers) == 0:
		return r, &console.Problem{Saw: "no server is given", Do: "run lateral tier on HOST:PORT"}
	case c.Action != "on" && len(c.Servers) > 0:
		return r, &console.Problem{Saw: "only lateral tier on takes servers"}
	case (c.CertFile == "") != (c.KeyFile == ""):
		return r, &console.Problem{Saw: "--cert-file and --key-file need each other", Do: "give both, or neither"}
	case c.SentinelPasswordFile != "" && c.Sentinel == "":
		return r, &console.Problem{Saw: "--sentinel-password-file needs --sentinel", Do: "add --sentinel with the name of the master"}
	case c.Action == "":
		return backing.Request{Action: backing.Show}, nil
	case c.Action == "accept":
		return backing.Request{Action: backing.Accept}, nil
	case c.Action == "off":
		return backing.Request{Action: backing.TurnOff, Force: c.Force}, nil
	}
	r = backing.Request{Action: backing.TurnOn, Merge: c.Merge, Replace: c.Replace, Force: c.Force}
	server := &r.Server
	server.Servers = strings.FieldsFunc(strings.Join(c.Servers, ","), func(r rune) bool { return r == ',' || r == ' ' })
	server.KeyPrefix, server.UserName, server.MasterName = c.Prefix, c.User, c.Sentinel
	server.UseTLS = c.TLS || c.CAFile != "" || c.CertFile != ""
	if err := server.Check(); err != nil {
		return r, err
	}
	if err := c.readFiles(server); err != nil {
		return r, err
	}
	// Read the passwords last, so that the user is not prompted if a flag is invalid.
	server.Password, err = readTierPassword(ctx, s, c.PasswordFile, "Valkey's password")
	if err == nil {
		server.SentinelPassword, err = readTierPassword(ctx, s, c.SentinelPasswordFile, "The Sentinels' password")
	}
	return r, err
}

func readTierPassword(ctx context.Context, s *console.Streams, file, prompt string) (string, error) {
	switch file {
	case "":
		return "", nil
	case "-":
		return s.ReadSecret(ctx, prompt)
	}
	return secret.ReadPassword(file)
}

// readFiles stores the content of the CA file in server. The client certificate and key are passed
// as absolute paths, which every host reads itself.
func (c *tierCmd) readFiles(server *backing.Server) (err error) {
	if c.CAFile != "" {
		pem, err := os.ReadFile(c.CAFile)
		if err != nil {
			return err
		}
		server.CA = string(pem)
	}
	if c.CertFile == "" {
		return nil
	}
	server.CertFile, err = filepath.Abs(c.CertFile)
	if err == nil {
		server.KeyFile, err = filepath.Abs(c.KeyFile)
	}
	return err
}

func askTier(conn *respclient.Conn, r backing.Request) (report backing.Report, err error) {
	request, _ := json.Marshal(r) // cannot fail: the request has only plain fields
	reply, err := conn.Do("LATERAL.TIER", string(request))
	if err != nil {
		return report, &console.Problem{Saw: strings.TrimPrefix(err.Error(), "ERR "), Do: "lateral status shows the hosts", Err: err}
	}
	if err := json.Unmarshal([]byte(reply.Text), &report); err != nil {
		return report, err
	}
	if report.Refusal != "" {
		return report, &console.Problem{Saw: console.Escape(report.Refusal), Do: console.Escape(report.Remedy)}
	}
	return report, nil
}

// awaitStage shows the progress until the tier is on or off.
func awaitStage(ctx context.Context, conn *respclient.Conn, s *console.Streams, report backing.Report) (_ backing.Report, err error) {
	meter := newProgressMeter(s.Err)
	defer meter.End()
	for err == nil && report.Stage != backing.On && report.Stage != backing.Off {
		if meter.due() {
			meter.Say(console.Escape(describeProgress(report)))
		}
		sleep.For(ctx, 100*time.Millisecond)
		report, err = askTier(conn, backing.Request{Action: backing.Show})
	}
	return report, err
}

func describeTier(r backing.Report) string {
	place := fmt.Sprintf("%s, with the prefix %s", strings.Join(r.Servers, ","), r.Prefix)
	switch r.Stage {
	case backing.Off:
		return "the tier is off: every host holds all keys"
	case backing.On:
		return "the tier is on: the keys are in " + place
	}
	return "the tier is " + place
}

func describeProgress(r backing.Report) string {
	text := "copying to the tier: "
	if r.Stage == backing.Returning {
		text = "bringing the keys back: "
	}
	if r.Total >= r.Keys && r.Total > 0 {
		text += fmt.Sprintf("%d of %s", r.Keys, console.Count(r.Total, "key"))
	} else {
		text += console.Count(r.Keys, "key")
	}
	if r.Waiting != "" {
		text += "; it waits, because " + r.Waiting
	}
	return text
}
