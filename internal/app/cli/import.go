// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/inspect"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/source"
)

type importCmd struct {
	Source       string   `arg:"" optional:"" help:"An RDB file, - for standard input, a data directory that a host has saved, HOST:PORT, or redis://[USER@]HOST[:PORT]; rediss:// for TLS. The server may be a Sentinel."`
	Switch       bool     `xor:"step" help:"Finish a move: copy the keys, lock the server, and let Lateral serve the clients."`
	Cancel       bool     `xor:"step" help:"Stop passing clients through to the server, and copy nothing."`
	Once         bool     `xor:"step" help:"Only copy a snapshot of the server."`
	Merge        bool     `xor:"existing" help:"Keep the keys that the service has, unless the source has them too."`
	Flush        bool     `xor:"existing" help:"Clear all databases of the cluster first. With --map-db, clear only the databases that get keys."`
	MapDB        []string `name:"map-db" xor:"settings" placeholder:"FROM:TO" help:"Load the source's database FROM as database TO. May be repeated."`
	Evict        bool     `help:"Evict keys if the data does not fit into memory."`
	Settings     bool     `xor:"settings" help:"Copy the source's eviction policy, notifications, timeouts and users, and the memory limit of a cache. A move needs this only if Lateral has other users or passwords."`
	PasswordFile string   `placeholder:"FILE" help:"File whose first line is the server's password; default $$REDISCLI_AUTH."`
	CA           string   `name:"ca" placeholder:"FILE" help:"Certificate authorities (PEM) of the server; default those of the system."`
	Cert         string   `placeholder:"FILE" help:"Client certificate (PEM), if the server asks for one."`
	Key          string   `placeholder:"FILE" help:"The key of the client certificate; default the file of --cert."`
	TempDir      string   `placeholder:"DIR" help:"Where a snapshot and the writes after it are stored temporarily; default $$TMPDIR if that is on a disk, else the state directory."`
	confirmation
	inspect.Selector
}

func (*importCmd) Help() string {
	return `To move from a running server, give its address. The command checks the server,
makes all hosts pass their clients through to it, and exits. Move the applications to
Lateral at any pace, and then run lateral import --switch. That copies the keys, users
and settings, locks the server against writes, and lets Lateral serve the clients.
Both commands may be interrupted, and run again.

With --merge or --map-db, Lateral keeps serving its own keys. The command copies the
server, catches up, locks the server, and exits. Move its applications afterwards.

A file, or a server with --once, is only copied. The command shows how the source's
settings and users differ, and copies them only with --settings.

The whole source is checked first. The cluster stays unchanged if the source is
damaged, has a module's data type, is an append-only file, or does not fit on every
host. Clients use the old data until the new data is complete. If they have to wait
instead, as when both do not fit in memory, the command first says for how long.

If the databases are not empty, add --merge or --flush. At a prompt, the command
then asks before it changes or removes keys. To keep the keys of two servers apart,
load the second server into other databases with --map-db.

Exit status: 0 success; 1 not confirmed; 2 error.

Examples:

  lateral import redis://10.0.0.5:6379
  lateral import redis://10.0.0.5:26379/mymaster
  lateral import --switch
  lateral import dump.rdb
  lateral import redis://10.0.0.6:6379 --map-db 0:1
  lateral import rediss://admin@cache.example --password-file password --once`
}

func (c *importCmd) Run(ctx context.Context, s *console.Streams) error {
	if (c.Cancel || c.Switch) == (c.Source != "") {
		return &console.Problem{Saw: "give either a source, --switch or --cancel", Do: "see lateral import --help"}
	}
	if c.Switch && (c.Merge || len(c.MapDB) > 0 || c.CA != "" || c.Cert != "") {
		return &console.Problem{Saw: "--switch takes no --merge, --map-db, --ca or --cert", Why: "it finishes the move that lateral import URL has begun"}
	}
	if c.Cancel {
		return c.cancel(ctx, s)
	}
	// A closed pipe or terminal must not end the command between two steps, as after it has locked the source.
	signal.Ignore(syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) {
		var stop func()
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	// The first signal starts a graceful stop. Restore the default handlers then, so that a second
	// signal exits at once.
	context.AfterFunc(ctx, func() { signal.Reset(os.Interrupt, syscall.SIGTERM) })
	c.inputIsData = c.Source == "-"
	view := &importView{progressMeter: newProgressMeter(s.Err)}
	result, err := c.run(ctx, s, view)
	view.End()
	// Explain the undo last, and also after an error, because the keys may have been loaded by then.
	switch {
	case result.Undo == "", result.PassesThrough:
	case result.Switched:
		// A restore would not undo a switch, because the clients were using the source's keys before it.
		defer s.Err.Printf("the keys that the switch has replaced in Lateral are in the restore point %s\n", console.Escape(result.Undo))
	default:
		defer printRollback(s.Err, commandLine(&c.Selector, "restore", result.Undo))
	}
	if err != nil {
		return importProblem(err, result)
	}
	if c.JSON {
		return s.Out.JSON(result)
	}
	c.printResult(s.Out, &result)
	return nil
}

func (c *importCmd) printResult(out *console.Screen, r *importer.Result) {
	switch {
	case r.PassesThrough:
		out.Printf("all hosts pass their clients through to %s\n", console.Escape(r.Source))
		out.Printf("move the applications to Lateral, and then run: %s\n", console.Escape(commandLine(&c.Selector, "import", "--switch")))
		return
	case r.WasSwitched:
		out.Printf("the hosts have already switched from %s\n", console.Escape(r.Source))
	default:
		out.Printf("imported %s", console.Count(r.Keys, "key"))
		if r.Expired > 0 {
			out.Printf(" (%d more had expired)", r.Expired)
		}
		if r.Commands > 0 {
			out.Printf(", and %s after them", console.Count(r.Commands, "write"))
		}
		if r.Skipped > 0 {
			out.Printf("; skipped %s that clients had written or deleted in Lateral", console.Count(r.Skipped, "key"))
		}
		out.Printf("\n")
	}
	if r.Switched {
		out.Printf("Lateral is in charge; the source is locked, and can be stopped\n")
	} else if len(r.Locked) > 0 {
		out.Printf("the source is locked; point its applications at Lateral now\n")
	}
	for _, l := range r.Locked {
		out.Printf("%s\n", console.Escape(l.Advice()))
	}
}

func (c *importCmd) run(ctx context.Context, s *console.Streams, view *importView) (r importer.Result, err error) {
	c.TempDir = spoolDir(ctx, c.TempDir, &c.Selector)
	config := importer.Config{Evict: c.Evict, Settings: service.ImportSettings(c.Settings), TempDir: c.TempDir, Progress: view.show, Note: view.note,
		Confirm: view.confirmer(ctx, s, &c.confirmation)}
	if c.Switch {
		password, err := c.sourcePassword("")
		if err == nil {
			config.Target, err = c.DialRESP(ctx)
		}
		if err != nil {
			return r, err
		}
		return importer.Switch(ctx, config, password)
	}
	config.Databases, err = importer.ParseDatabaseMap(c.MapDB)
	if err != nil {
		return r, fmt.Errorf("--map-db: %w", err)
	}
	if c.Merge {
		config.Existing = importer.Merge
	} else if c.Flush {
		config.Existing = importer.Flush
	}
	if isAddress(c.Source) {
		c.Source = "redis://" + c.Source
	}
	if c.Merge {
		if config.Target, config.Start, err = startMerge(ctx, &c.Selector); err != nil {
			return r, err
		}
		defer config.Target.Close()
	}
	// The source is a running server, a Lateral data directory, or an RDB file.
	var file *os.File
	var server *importer.Source
	switch {
	case strings.Contains(c.Source, "://"):
		server, err = c.parseSourceURL(view.note)
	case len(service.DataFiles(c.Source)) > 0:
		file, err = c.export(ctx, config.Note)
	default:
		file, err = c.openSourceFile(s.In)
	}
	if file != nil {
		defer vfs.CloseGradually(file)
		err = checkIsRDB(file, c.Source)
	}
	// Except for a merge, connect to the local service only after the source has been accepted.
	if err == nil && config.Target == nil {
		config.Target, err = c.DialRESP(ctx)
	}
	switch {
	case err != nil:
		return r, err
	case file != nil:
		return importer.File(ctx, config, file)
	case c.Once:
		return importer.Copy(ctx, config, server)
	case config.IsMerge():
		return importer.MergeServer(ctx, config, server)
	}
	return importer.Begin(ctx, config, server)
}

// startMerge connects to the service before the source is read, so that a merge keeps all that clients write or
// delete from now on. The merge must use the returned connection.
func startMerge(ctx context.Context, services *inspect.Selector) (net.Conn, importer.Start, error) {
	conn, err := services.DialRESP(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	start, err := importer.MarkStart(conn)
	if err != nil {
		conn.Close()
		return nil, nil, openProblem(ctx, err)
	}
	return conn, start, nil
}

func (c *importCmd) cancel(ctx context.Context, s *console.Streams) error {
	conn, err := c.DialRESP(ctx)
	if err != nil {
		return err
	}
	source, err := importer.Cancel(ctx, conn, func(effects ...string) error { return c.confirmLoss(ctx, s, effects...) })
	switch {
	case err != nil:
		return importProblem(err, importer.Result{})
	case c.JSON:
		return s.Out.JSON(map[string]string{"canceled": source})
	case source == "":
		s.Out.Printf("no import passes clients through\n")
	default:
		s.Out.Printf("canceled the import from %s\n", console.Escape(source))
	}
	return nil
}

// openSourceFile opens the source as a file that can be read twice. Standard input and pipes are
// first copied to a temporary file.
func (c *importCmd) openSourceFile(in io.Reader) (*os.File, error) {
	if c.Source != "-" {
		f, err := os.Open(c.Source)
		if err != nil {
			return nil, err
		}
		info, err := f.Stat()
		if err == nil && info.Mode().IsRegular() {
			return f, nil
		}
		defer f.Close()
		if err == nil && info.IsDir() {
			return nil, directoryProblem(f)
		}
		in = f
	}
	return spool(c.TempDir, in)
}

// export converts the data directory c.Source to a temporary RDB file.
func (c *importCmd) export(ctx context.Context, note func(string)) (*os.File, error) {
	return importer.Spool(c.TempDir, "lateral-import", func(to io.Writer) error {
		return exportDirectory(ctx, &c.Selector, service.Export{Dir: c.Source, TempDir: c.TempDir}, to, note)
	})
}

// exportDirectory writes the databases in the data directory x.Dir as an RDB file. It takes the
// mapping of databases to regions from the running services, and refuses a directory that one of
// them is using.
func exportDirectory(ctx context.Context, services *inspect.Selector, x service.Export, to io.Writer, note func(string)) error {
	running, err := services.Services(services.Service)
	if err != nil {
		return err
	}
	for _, a := range inspect.Ask(ctx, running) {
		if p := a.Status.Persistence; p != nil && sameFile(p.Dir, x.Dir) {
			return &console.Problem{Saw: x.Dir + " is in use by service " + a.Status.Service, Do: "import a file of lateral backup"}
		}
		files, _ := filesOf(a)
		if config, _ := ccf.Load(files...); config != nil {
			x.Regions = append(x.Regions, config.Regions...)
		}
	}
	summary, err := x.WriteRDB(ctx, to)
	for _, text := range summary.Notes {
		note(text)
	}
	return err
}

// isAddress reports whether source has the form HOST:PORT and is not an existing file.
func isAddress(source string) bool {
	_, port, _ := net.SplitHostPort(source)
	_, malformed := strconv.ParseUint(port, 10, 16)
	_, err := os.Stat(source)
	return malformed == nil && !strings.Contains(source, "/") && err != nil
}

// parseSourceURL returns the address, credentials and TLS settings of the server to import from.
func (c *importCmd) parseSourceURL(note func(string)) (*importer.Source, error) {
	const form = "write redis://[USER@]HOST[:PORT], or rediss:// for TLS"
	u, err := url.Parse(c.Source)
	// Do not report the parse error, because it quotes the URL, which may contain a password.
	if err != nil || u.Hostname() == "" {
		return nil, &console.Problem{Saw: "the source is not a valid URL", Do: form}
	}
	if u.RawQuery != "" {
		return nil, &console.Problem{Saw: "the URL has more than a server", Why: "all databases are copied", Do: form}
	}
	from := &importer.Source{}
	from.Address, from.User = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "6379")), u.User.Username()
	// The path is a database's number, as in a client's URL, or the name of a Sentinel's master.
	switch path := strings.Trim(u.Path, "/"); {
	case strings.Trim(path, "0123456789") != "":
		from.Master = path
	case path != "":
		note("all databases are copied, not only database " + path)
	}
	inURL, _ := u.User.Password()
	if from.Password, err = c.sourcePassword(inURL); err != nil {
		return nil, err
	}
	switch {
	case u.Scheme == "rediss" || u.Scheme == "valkeys":
		from.TLS, err = c.tlsConfig()
	case u.Scheme != "redis" && u.Scheme != "valkey":
		err = &console.Problem{Saw: "the URL has the unknown scheme " + u.Scheme, Do: form}
	case c.CA != "" || c.Cert != "":
		err = &console.Problem{Saw: "--ca and --cert are for TLS, which " + u.Scheme + ":// does not use", Do: form}
	}
	return from, err
}

// sourcePassword returns the password of the source server. --password-file takes precedence over the URL, and the
// URL over REDISCLI_AUTH. Because this is not one of Lateral's own secrets, the file may be a pipe or be readable by
// other users.
func (c *importCmd) sourcePassword(inURL string) (text string, err error) {
	if c.PasswordFile == "" {
		return cmp.Or(inURL, os.Getenv("REDISCLI_AUTH")), nil
	}
	f, err := os.Open(c.PasswordFile)
	if err == nil {
		defer f.Close()
		text, err = secret.ReadPasswordText(f)
	}
	if err != nil {
		return "", fmt.Errorf("--password-file: %w", err)
	}
	return text, nil
}

func (c *importCmd) tlsConfig() (files *source.TLS, err error) {
	files = &source.TLS{}
	if c.CA != "" {
		if files.CA, err = os.ReadFile(c.CA); err == nil {
			_, err = files.Config()
		}
		if err != nil {
			return nil, fmt.Errorf("--ca %s: %w", c.CA, err)
		}
	}
	if c.Cert != "" {
		var noCert, noKey error
		files.Cert, noCert = os.ReadFile(c.Cert)
		files.Key, noKey = os.ReadFile(cmp.Or(c.Key, c.Cert))
		_, invalid := files.Config()
		if err := cmp.Or(noCert, noKey, invalid); err != nil {
			return nil, fmt.Errorf("--cert: %w", err)
		}
	}
	return files, nil
}

// importProblem adds the consequence and a remedy to an import error. r is what the import had done by then.
func importProblem(err error, r importer.Result) error {
	if errors.Is(err, console.No) { // the operator has declined
		return err
	}
	if p, ok := errors.AsType[*console.Problem](err); ok {
		return p
	}
	p := &console.Problem{Saw: err.Error(), Why: "nothing was changed", Err: err}
	switch {
	case errors.Is(err, importer.ErrUndecided):
		p.Why = "the hosts either complete the switch, or unlock the source and keep passing their clients through to it"
	case r.PassesThrough:
		p.Why, p.Do = "the source stays in charge, and the hosts keep passing their clients through to it", "run the command again"
		if len(r.Locked) > 0 {
			p.Why += "; it is still locked, and the hosts unlock it as soon as they can"
		}
	case errors.Is(err, importer.ErrSettings):
		p.Why = "the cluster may have only some of the settings and users"
	case errors.Is(err, importer.ErrLostDuringLoad) && r.Aside:
		p.Why, p.Do = "the import has changed either all of its keys or none", afterLostLoad("before-import")
		return p
	case r.Changed:
		p.Why = "the import has stopped, and the service may lack keys or writes of the source"
	}
	if advised, ok := errors.AsType[*importer.Error](err); ok {
		p.Do = advised.Do
	} else if errors.Is(err, rdb.ErrAppendOnly) {
		p.Do = appendOnlyRemedy
	} else if errors.Is(err, rdb.ErrUnsupported) || errors.Is(err, rdb.ErrTooLarge) {
		p.Do = "remove such keys from the source, or from a copy of it"
	}
	for _, l := range r.Locked {
		if !r.PassesThrough {
			p.Why += "; the source may still be locked: " + l.Advice()
		}
	}
	return p
}
