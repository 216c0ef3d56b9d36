// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
)

type backupCmd struct {
	File               string `arg:"" optional:"" help:"File to write or replace; - is standard output. Default: a new file in the directory of the regular backups."`
	For                string `placeholder:"SERVER" enum:",redis6,redis7,redis7.4,redis8,valkey8,valkey9" default:"" help:"The server that is to load it: redis6, redis7, redis7.4, redis8, valkey8 or valkey9. Default: the lowest version of the format that holds the data."`
	DropFieldLifetimes bool   `help:"Write hashes without the TTLs of their fields."`
	PrefixDB           int    `name:"prefix-db" placeholder:"N" help:"Database for the keys with a mapped prefix; default 0."`
	Overwrite          bool   `help:"Replace the file whatever it contains, without asking and without keeping it."`
	stoppedService
	confirmation
	inspect.Selector
}

func (*backupCmd) Help() string {
	return `Writes a consistent snapshot of all databases, while clients keep working. Redis,
Valkey and lateral restore can load the file. The file also contains the cluster's
settings and users, with the hashes of their passwords, so only its owner can read
it. For regular backups on all hosts: lateral config set backup-every 1d

An existing file is replaced only when the new backup is complete. If that file is
a much larger backup, or not a backup, the command asks at a prompt, and keeps the
file under another name.

Redis and Valkey store the TTLs of hash fields differently. If any field has a
TTL, the file is for Redis 7.4 or later, unless --for says otherwise.

Exit status: 0 written; 1 not confirmed; 2 error.

Examples:

  lateral backup
  lateral backup dump.rdb
  lateral backup dump.rdb --for valkey9
  lateral backup dump.rdb --for redis7 --drop-field-lifetimes`
}

var backupVersions = map[string]rdb.Version{
	"redis6": rdb.Redis6, "redis7": rdb.Redis7, "redis7.4": rdb.Redis74, "redis8": rdb.Redis74,
	"valkey8": rdb.Valkey8, "valkey9": rdb.Valkey9,
}

// A backupResult is what --json prints.
type backupResult struct {
	File      string `json:"file"`
	Bytes     int64  `json:"bytes"`
	Libraries int    `json:"libraries,omitempty"`
	backup.Summary
}

func (r *backupResult) counts() backupCounts { return backupCounts{r.Keys, r.Libraries} }

func (c *backupCmd) Run(ctx context.Context, s *console.Streams) error {
	if c.From != "" || len(c.DiskPath) > 0 || len(c.DB) > 0 {
		return c.backUpStopped(ctx, s)
	}
	if c.File == "-" && s.Out.Terminal {
		return &console.Problem{Saw: "standard output is a terminal", Do: "name a file, or redirect the output"}
	}
	// A backup can take long, so the connection has no timeout. Cancelling ctx closes it instead.
	raw, err := c.DialRESP(ctx)
	if err != nil {
		return err
	}
	conn := respclient.New(raw, 0)
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	if c.File == "" {
		return c.backUpOnService(ctx, conn, s)
	}
	result, err := c.downloadBackup(ctx, conn, s)
	switch {
	case err != nil && ctx.Err() != nil && !errors.Is(err, console.No):
		return errors.New("interrupted; there is no new backup")
	case err != nil:
		return err
	}
	c.recordLastBackup(ctx, result)
	// If the backup itself went to standard output, the summary must go to standard error.
	out := s.Out
	if c.File == "-" {
		out = s.Err
	}
	if c.JSON {
		return out.JSON(result)
	}
	for _, note := range result.Notes {
		s.Err.Printf("note: %s\n", console.Escape(note))
	}
	out.Printf("wrote %s to %s (%s, RDB version %d); it loads in %s\n",
		result.counts(), c.File, console.Bytes(result.Bytes), result.Version, result.Version.Servers())
	return nil
}

// backUpOnService asks the service to write the backup next to its regular backups, where lateral
// restore finds it.
func (c *backupCmd) backUpOnService(ctx context.Context, conn *respclient.Conn, s *console.Streams) error {
	if c.For != "" || c.DropFieldLifetimes || c.PrefixDB != 0 {
		return &console.Problem{Saw: "--for, --drop-field-lifetimes and --prefix-db need a file", Do: "name one"}
	}
	answer, err := archiveclient.Ask(conn, archive.Request{Action: archive.BackUp})
	if err != nil && ctx.Err() != nil {
		return errors.New("interrupted; the service completes the backup")
	}
	if err != nil {
		return fmt.Errorf("no backup: %w", err)
	}
	var made archive.Record
	if err := json.Unmarshal([]byte(answer), &made); err != nil {
		return err
	}
	if c.JSON {
		return s.Out.JSON(made)
	}
	s.Out.Printf("wrote %s to %s (%s)\nto restore it: lateral restore %s\n", backupCounts{made.Keys, made.Libraries}, made.File, console.Bytes(made.Bytes), made.Name)
	return nil
}

// recordLastBackup tells the service about a backup that this command has written, so that the
// status shows it as the last backup. Errors are ignored, because the backup is valid anyway.
func (c *backupCmd) recordLastBackup(ctx context.Context, r backupResult) {
	raw, err := c.DialRESP(ctx)
	if err != nil {
		return
	}
	conn := respclient.New(raw, inspect.Timeout)
	defer conn.Close()
	made := archive.Record{Keys: r.Keys, Bytes: r.Bytes}
	if r.File != "-" {
		made.File, _ = filepath.Abs(r.File)
	}
	archiveclient.Ask(conn, archive.Request{Action: archive.Note, Record: made})
}

// downloadBackup requests a backup from the service and writes it to c.File. The service replies
// with a JSON summary, and then streams the RDB file on the same connection.
func (c *backupCmd) downloadBackup(ctx context.Context, conn *respclient.Conn, s *console.Streams) (r backupResult, err error) {
	options, _ := json.Marshal(backup.Options{Version: backupVersions[c.For], DropFieldLifetimes: c.DropFieldLifetimes, PrefixDatabase: c.PrefixDB})
	reply, err := conn.Do("LATERAL.BACKUP", string(options))
	if err != nil {
		problem := &console.Problem{Saw: "no backup: " + strings.TrimPrefix(err.Error(), "ERR "), Err: err}
		if strings.HasSuffix(err.Error(), rdb.ErrFieldTTLs.Error()) {
			problem.Do = "choose --for redis7.4 or --for valkey9, or add --drop-field-lifetimes"
		}
		return r, problem
	}
	r.File = c.File
	if err := json.Unmarshal([]byte(reply.Text), &r.Summary); err != nil {
		return r, err
	}
	meter := newProgressMeter(s.Err)
	write := func(to io.Writer) (backupCounts, error) {
		defer meter.End()
		err := r.copyAndVerify(to, conn, meter)
		return r.counts(), err
	}
	if c.File == "-" {
		_, err = write(s.Out)
	} else {
		err = outputFile{path: c.File, overwrite: c.Overwrite, confirmation: c.confirmation}.write(ctx, s, write)
	}
	return r, err
}

// copyAndVerify copies an RDB file and decodes it along the way, so that a corrupt backup is
// detected when it is written and not when it is needed.
func (r *backupResult) copyAndVerify(to io.Writer, from io.Reader, meter *progressMeter) error {
	copied := &stickyErrorWriter{Writer: to}
	file := rdb.NewReader(io.TeeReader(from, copied))
	for keys := 0; ; keys++ {
		err := file.Skip()
		r.Bytes, r.Libraries = file.Offset(), len(file.Libraries())
		switch {
		case copied.err != nil:
			return copied.err
		case err == io.EOF && keys == r.Keys:
			return nil
		case err != nil:
			return fmt.Errorf("the backup has %d of %d keys: %w", keys, r.Keys, err)
		case meter.due():
			meter.Say(fmt.Sprintf("writing: %d of %d keys, %s", keys, r.Keys, console.Bytes(r.Bytes)))
		}
	}
}

// A stickyErrorWriter remembers its first write error. An io.TeeReader reports a write error as a
// read error, which the reading side may ignore once it has enough bytes.
type stickyErrorWriter struct {
	io.Writer
	err error
}

func (w *stickyErrorWriter) Write(b []byte) (n int, err error) {
	if w.err == nil {
		n, w.err = w.Writer.Write(b)
	}
	return n, w.err
}

// A progressMeter is a console.Progress with a rate limit, so that it does not flood a log.
type progressMeter struct {
	console.Progress
	lastShown time.Time
}

func newProgressMeter(s *console.Screen) *progressMeter {
	return &progressMeter{Progress: console.Progress{Screen: s}, lastShown: time.Now()}
}

// due reports whether it is time for the next progress update, and if so starts a new interval.
func (m *progressMeter) due() bool {
	interval := 5 * time.Second
	if m.Terminal {
		interval = 100 * time.Millisecond
	}
	if time.Since(m.lastShown) < interval {
		return false
	}
	m.lastShown = time.Now()
	return true
}

// printPermanent prints a line that later progress updates do not overwrite.
func (m *progressMeter) printPermanent(text string) {
	m.End()
	m.Progress = console.Progress{Screen: m.Screen}
	m.Printf("%s\n", console.Escape(text))
}
