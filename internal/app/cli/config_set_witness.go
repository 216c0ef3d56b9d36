// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/secret"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
	"lateral/internal/transfer/respclient"
)

// setWitness changes the setting sql-witness. value is a URL, off, or - for standard input.
func (c *settingChange) setWitness(ctx context.Context, s *console.Streams, value string) error {
	before, err := c.sendConfig(ctx, "show")
	if err != nil {
		return err
	}
	old := before[witnessadmin.Name]
	if value == "-" {
		c.inputIsData = !s.Interactive()
		value, err = readWitnessURL(ctx, s)
		if err != nil {
			return err
		}
	}
	if strings.EqualFold(value, witnessadmin.Off) {
		err = c.turnWitnessOff(ctx, s, old.Value != witnessadmin.Off)
	} else {
		err = c.setWitnessURL(ctx, s, value)
	}
	if _, refused := errors.AsType[respclient.Error](err); refused {
		return &console.Problem{Saw: console.ProblemOf(err).Saw, Do: "fix that, and run the command again", Err: err}
	}
	return err
}

func (c *settingChange) turnWitnessOff(ctx context.Context, s *console.Streams, isOn bool) error {
	if isOn {
		err := c.confirm(ctx, s, "Without a witness, if the primary's machine fails, the other host serves nothing until you run lateral takeover.")
		if err != nil {
			return err
		}
	}
	err := c.send(ctx, s, "set", witnessadmin.Name, witnessadmin.Off)
	if err == nil && isOn {
		printUndo(s.Err, commandLine(c.selector(), "config", "set", witnessadmin.Name, "-"))
	}
	return err
}

// setWitnessURL tests a URL, tells the operator what the test has found, and then stores the URL.
func (c *settingChange) setWitnessURL(ctx context.Context, s *console.Streams, url string) error {
	var found witnessadmin.Findings
	err := c.askConfig(ctx, &found, "try", witnessadmin.Name, url)
	if err != nil {
		return err
	}
	verb := "set"
	if found.OnHost != "" {
		agreed, err := c.askToConfirm(ctx, s, "The SQL server runs on the machine of "+textfmt.Host(found.OnHost)+
			". If that machine fails, the other host serves nothing until you run lateral takeover.")
		if err != nil {
			return err
		}
		if agreed {
			verb = "accept"
		} else {
			s.Err.Printf("lateral status fails until you use another server, or repeat this command with --yes.\n")
		}
	}
	if err := c.send(ctx, s, verb, witnessadmin.Name, url); err != nil {
		return err
	}
	warnAboutPooler(s.Err, found)
	c.printSurvival(ctx, s)
	return nil
}

// The statements that give the witness a SQL user and a database of its own.
const (
	ownMySQLUser = `    CREATE DATABASE lateral_witness;
    CREATE USER lateral_witness IDENTIFIED BY 'PASSWORD';
    GRANT ALL ON lateral_witness.* TO lateral_witness;
`
	ownPostgresUser = `    CREATE USER lateral_witness PASSWORD 'PASSWORD';
    CREATE DATABASE lateral_witness OWNER lateral_witness;
`
)

func warnAboutPooler(out *console.Screen, found witnessadmin.Findings) {
	statements := ownMySQLUser
	if strings.HasPrefix(found.Server, "p") { // postgres, postgresql or pgsql
		statements = ownPostgresUser
	}
	switch {
	case found.SharesPool:
		out.Printf("warning: the URL leads through a pooler. If an application has the same SQL user, its workers can hold all connections\n"+
			"while they wait for Redis, and so block the failover. Bypass the pooler, or give the witness a user of its own:\n%s", statements)
	case found.Pooled:
		out.Printf("warning: the URL leads through a pooler. Make sure that no application shares this user's pool, or a limit on its connections.\n")
	}
}

// readWitnessURL reads the URL from standard input. A terminal does not show it, because it contains a password.
func readWitnessURL(ctx context.Context, s *console.Streams) (string, error) {
	if s.Interactive() {
		s.Err.Printf("Give the witness a SQL user of its own, with a random PASSWORD. In MySQL or MariaDB:\n%sIn PostgreSQL:\n%s"+
			"The URL is then mysql://lateral_witness:PASSWORD@HOST/lateral_witness, or the same with postgres://.\n", ownMySQLUser, ownPostgresUser)
	}
	url, err := s.ReadSecret(ctx, "URL of the SQL server (not shown)")
	if errors.Is(err, secret.ErrEmptyPassword) {
		return "", &console.Problem{Saw: "standard input has no URL in its first line", Why: "nothing was changed",
			Do: "pass a URL such as mysql://USER:PASSWORD@HOST/DATABASE; docker exec and kubectl exec need -i for that"}
	}
	return url, err
}

// printSurvival prints the failures that the cluster survives now, as lateral status does.
func (r *runningService) printSurvival(ctx context.Context, s *console.Streams) {
	st, err := r.clusterStatus(ctx)
	if err != nil {
		s.Err.Printf("could not check whether a failover would work, so run lateral status: %v\n", err)
	}
	if i := slices.IndexFunc(st.Warnings, func(p health.Problem) bool { return p.Code == health.SQLPasswordUnencrypted }); i >= 0 {
		s.Err.Printf("warning: %s\n", console.Escape(st.Warnings[i].Text))
	}
	for _, text := range st.Survives.Text {
		s.Err.Printf("%s\n", console.Escape(text))
	}
}

func (r *runningService) clusterStatus(ctx context.Context) (health.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	running, err := r.Services(r.Service)
	if err != nil {
		return health.Status{}, err
	}
	defer running[0].Close()
	return running[0].Cluster(ctx)
}
