// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/ops/inspect"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/restore"
)

type restoreCmd struct {
	Name     string  `arg:"" optional:"" help:"A name from the list or a prefix of it, an RDB file, or - for standard input."`
	DB       []int   `name:"db" placeholder:"N" help:"Change only this database. May be repeated."`
	Prefix   *string `placeholder:"PREFIX" help:"Restore only the keys that begin with this, and keep all other keys."`
	Missing  bool    `xor:"action" help:"Restore only the keys that do not exist now. This is the default for flushes."`
	Merge    bool    `xor:"action" help:"Keep the present keys, unless the restored data has them too."`
	Replace  bool    `xor:"action" help:"Remove the present keys, even from the databases that a backup lacks."`
	Evict    bool    `help:"Evict keys if the data does not fit into memory."`
	Settings bool    `xor:"extent" help:"Also restore the backup's settings and users."`
	KeysOnly bool    `xor:"extent" help:"Restore only the keys, and leave the function libraries as they are."`
	Force    bool    `help:"Restore even if there is too little disk space to save the present keys."`
	To       string  `xor:"action" placeholder:"FILE" help:"Write an RDB file, and leave the cluster unchanged."`
	Delete   bool    `xor:"action" help:"Delete the named data on all hosts."`
	TempDir  string  `placeholder:"DIR" help:"Where the data is prepared; default $$TMPDIR if that is on a disk, else the state directory."`
	confirmation
	inspect.Selector
}

func (*restoreCmd) Help() string {
	return `Without a name, the command lists the data that all hosts have saved:

  flush            the databases before a FLUSHALL, FLUSHDB or lateral clear
  backup           a regular backup
  manual, save     the result of lateral backup without a file, or of SAVE
  before-restore   the keys that a restore has replaced; before-import is similar
  before-limit     the databases before a lower limit evicted keys
  before-rm        the keys with a prefix that lateral rm removed
  before-join      data that a host moved to a backup directory, as are outdated,
                   damaged and unused

A backup replaces the databases for which it has keys, on all hosts. From flush,
before-limit and before-rm, only the missing keys come back, so newer writes stay.
Clients see either the old or the new data, and a long wait is stated first. Keys that have
expired are not restored. The saved function libraries are restored too, unless the
restore is limited to some keys. At a prompt, the command lists the keys and libraries
that it would change, and asks. It then prints how to undo the restore.

A backup also has the cluster's settings and users. The command shows how they
differ, and restores them with --settings.

The settings backup-every and keep-flushed control what is saved. backup-every is
off by default, and keeps 7 backups. keep-flushed is 6h by default, and can be off.

Exit status: 0 done; 1 not confirmed; 2 error.

Examples:

  lateral restore
  lateral restore flush
  lateral restore backup-20270104-000000-5c1e --db 2
  lateral restore dump.rdb
  lateral restore dump.rdb --keys-only
  lateral restore dump.rdb --prefix /photos/ --missing
  lateral restore - --settings --yes < dump.rdb
  lateral config set backup-every 1d,keep=30
  lateral config set keep-flushed 24h,max=2gb`
}

func (c *restoreCmd) Run(ctx context.Context, s *console.Streams) error {
	// The first signal starts a graceful stop. Restore the default handlers then, so that a second
	// signal exits at once.
	context.AfterFunc(ctx, func() { signal.Reset(os.Interrupt, syscall.SIGTERM) })
	if err := c.checkFlags(); err != nil {
		return err
	}
	raw, err := c.DialRESP(ctx)
	if err != nil {
		return err
	}
	c.TempDir = spoolDir(ctx, c.TempDir, &c.Selector)
	view := &importView{progressMeter: newProgressMeter(s.Err)}
	client := c.newClient(raw, view)
	defer client.Conn.Close()
	defer context.AfterFunc(ctx, client.Conn.Close)()
	if c.Name == "-" {
		return c.restoreFile(ctx, s, view)
	}
	entries, notes, err := client.List()
	if err != nil {
		return err
	}
	if c.Name == "" {
		return c.list(s, entries, notes)
	}
	// The name is either a local file, or a prefix of a restore point's name. Refuse to guess if it
	// is ambiguous.
	matches, foreign := archiveclient.Match(entries, c.Name)
	info, err := os.Stat(c.Name)
	isFile := err == nil && info.Mode().IsRegular() && c.changesData()
	switch {
	case isFile && len(matches) > 0:
		return &console.Problem{Saw: c.Name + " is a file, and also in the list", Do: "write ./" + c.Name + ", or the whole name from the list"}
	case isFile:
		return c.restoreFile(ctx, s, view)
	case len(matches) == 0 && c.changesData() && (err == nil || strings.ContainsAny(c.Name, "./")):
		return fileProblem(c.Name, err)
	case len(matches) == 0 && len(foreign) > 0:
		printPoints(s.Err, foreign)
		return &console.Problem{Saw: "only restore points of another cluster begin with " + c.Name, Why: "nothing was changed", Do: "to use one of them, give its whole name"}
	case len(matches) == 0:
		return &console.Problem{Saw: "there is nothing to restore by the name " + c.Name, Why: strings.Join(notes, "\n"), Do: "lateral restore lists what there is"}
	// Restore points of another cluster make a prefix ambiguous too. After all hosts were
	// reinstalled, they are the ones that the user wants.
	case len(matches)+len(foreign) > 1:
		all := slices.Concat(matches, foreign)
		printPoints(s.Err, all)
		return &console.Problem{Saw: fmt.Sprintf("%d names begin with %s", len(all), c.Name), Why: "nothing was changed", Do: "give one of those names"}
	case c.Delete:
		return c.delete(ctx, s, client, &matches[0])
	}
	// Only a prefix matched, so the user may have meant another restore point that is missing from
	// the list. Print the list's notes, which say what may be missing.
	if c.Name != matches[0].Name {
		for _, text := range notes {
			view.note(text)
		}
	}
	return c.restorePoint(ctx, s, view, client, &matches[0])
}

// fileProblem returns the error for a path that cannot be restored from. err is the result of
// os.Stat.
func fileProblem(path string, err error) error {
	if err == nil {
		return &console.Problem{Saw: path + " is not a regular file", Do: "give an RDB file; lateral import loads a data directory"}
	}
	return &console.Problem{Saw: fmt.Sprintf("%s: %v", path, errors.Unwrap(err)), Err: err,
		Do: "give an RDB file that this user can read, or a name that lateral restore lists"}
}

// changesData reports whether the command loads data into the cluster, as opposed to --delete and
// --to.
func (c *restoreCmd) changesData() bool { return !c.Delete && c.To == "" }

func (c *restoreCmd) checkFlags() error {
	ofLoad := len(c.DB) > 0 || c.Prefix != nil || c.Missing || c.Merge || c.Replace || c.Evict || c.Force || c.Settings || c.KeysOnly
	switch {
	case c.Name == "" && (ofLoad || !c.changesData()):
		return &console.Problem{Saw: "the name is missing", Do: "lateral restore lists what there is"}
	case ofLoad && !c.changesData():
		return &console.Problem{Saw: "--db, --evict, --force, --keys-only, --prefix and --settings do not apply to --to or --delete", Do: "leave them out"}
	case c.Prefix != nil && *c.Prefix == "":
		return &console.Problem{Saw: "--prefix is empty", Do: "give a prefix, or leave out the flag to restore all keys"}
	case c.Prefix != nil && c.Replace:
		return &console.Problem{Saw: "--prefix removes no keys, and --replace does", Do: "give one of them"}
	case c.Name == "-" && !c.changesData():
		return &console.Problem{Saw: "--to and --delete do not apply to standard input", Do: "give a name that lateral restore lists"}
	}
	return nil
}

func (c *restoreCmd) newClient(conn net.Conn, view *importView) *archiveclient.Client {
	return &archiveclient.Client{Conn: respclient.New(conn, 0), TempDir: c.TempDir, Note: view.note,
		Progress: func(text string) {
			if view.due() {
				view.Say(console.Escape(text))
			}
		},
		Export: func(ctx context.Context, dir string, to io.Writer) error {
			return exportDirectory(ctx, &c.Selector, service.Export{Dir: dir, TempDir: c.TempDir}, to, view.note)
		},
	}
}

func (c *restoreCmd) delete(ctx context.Context, s *console.Streams, client *archiveclient.Client, e *archiveclient.Entry) error {
	if err := c.confirmLoss(ctx, s, "This deletes "+e.Name+" on "+strings.Join(e.Hosts, ", ")+". "+irreversible("")); err != nil {
		return err
	}
	if err := client.Delete(e); err != nil {
		return err
	}
	return c.report(s, e, "deleted "+e.Name+" on "+strings.Join(e.Hosts, ", "))
}

func (c *restoreCmd) report(s *console.Streams, e *archiveclient.Entry, text string) error {
	if c.JSON {
		return s.Out.JSON(e)
	}
	s.Out.Printf("%s\n", console.Escape(text))
	return nil
}

func (c *restoreCmd) checkPoint(e *archiveclient.Entry) error {
	if c.Replace && e.Kind.IsPartial() {
		return &console.Problem{Saw: e.Name + " has only some keys of its databases", Do: "leave out --replace"}
	}
	for _, index := range c.DB {
		if e.Databases != nil && !slices.Contains(e.Databases, index) {
			return &console.Problem{Saw: fmt.Sprintf("%s does not have database %d", e.Name, index), Do: "choose from " + databasesText(e.Databases)}
		}
	}
	return nil
}

// restorePoint fetches a listed restore point, and loads it into the cluster or writes it to the
// file of --to.
func (c *restoreCmd) restorePoint(ctx context.Context, s *console.Streams, view *importView, client *archiveclient.Client, e *archiveclient.Entry) error {
	if err := c.checkPoint(e); err != nil {
		return err
	}
	for _, text := range remarksOn(e) {
		view.note(text)
	}
	config, err := c.connect(ctx, e.Kind, e.Regions())
	if err != nil {
		return err
	}
	defer config.Target.Close()
	file, err := client.Open(ctx, e)
	if err != nil {
		view.End()
		return openProblem(ctx, err)
	}
	defer vfs.CloseGradually(file)
	if c.changesData() {
		// Return memory to the OS. The service needs it to load the same keys, and may share a
		// container's memory limit with this command.
		debug.FreeOSMemory()
		c.Name = e.Name
		return c.load(ctx, s, view, e.Name, file, config)
	}
	view.End()
	err = outputFile{path: c.To, confirmation: c.confirmation}.write(ctx, s, func(to io.Writer) (counts backupCounts, err error) {
		// A damaged restore point is copied too, and counts with the keys that can be read.
		counts, _ = countBackup(ctx, io.NewSectionReader(file, 0, math.MaxInt64))
		_, err = io.Copy(to, io.NewSectionReader(file, 0, math.MaxInt64))
		return counts, err
	})
	if err != nil {
		return err
	}
	return c.report(s, e, "wrote "+e.Name+" to "+c.To+loadAdvice(e))
}

// loadAdvice returns a hint with the flag that makes the file of --to restore as its restore point does.
// The file itself would replace its databases.
func loadAdvice(e *archiveclient.Entry) string {
	switch {
	case e.Kind.HoldsDroppedKeys():
		return "; restore it with --missing, or newer keys are removed"
	case e.Kind.IsPartial():
		return "; restore it with --merge, or all other keys are removed"
	case e.Kind.IsDataDirectory():
		return "; load it into a spare server, because here it would replace the cluster's keys"
	}
	return ""
}

// openProblem adds a remedy to an error from fetching a restore point.
func openProblem(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		err = errors.New("interrupted")
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EROFS), errors.Is(err, fs.ErrNotExist):
		err = &importer.Error{Err: err, Do: "choose a directory with enough free space with --temp-dir"}
	}
	return importProblem(err, importer.Result{})
}

func (c *restoreCmd) openFile(in io.Reader) (*os.File, error) {
	if c.Name != "-" {
		return os.Open(c.Name)
	}
	c.Name, c.inputIsData = "standard input", true
	return spool(c.TempDir, in)
}

func (c *restoreCmd) restoreFile(ctx context.Context, s *console.Streams, view *importView) error {
	// The file may be a restore point that must not replace its databases.
	kind := archive.Manual
	for _, other := range []archive.Kind{archive.Partition, archive.BeforeRemoval, archive.BeforeLimit} {
		if strings.HasPrefix(filepath.Base(c.Name), string(other)+"-") {
			kind = other
		}
	}
	config, err := c.connect(ctx, kind, nil)
	if err != nil {
		return err
	}
	defer config.Target.Close()
	file, err := c.openFile(s.In)
	if err != nil {
		return importProblem(err, importer.Result{})
	}
	defer vfs.CloseGradually(file)
	if err := checkIsRDB(file, c.Name); err != nil {
		return err
	}
	return c.load(ctx, s, view, filepath.Base(c.Name), file, config)
}

// connect opens the connection for the load, and decides its extent. It must be called before the data is
// fetched, because a merge keeps the clients' changes from this call on.
func (c *restoreCmd) connect(ctx context.Context, kind archive.Kind, regions []string) (config importer.Config, err error) {
	config.Existing, config.Scope = c.extent(kind, regions)
	if config.Existing == importer.Merge && c.changesData() {
		config.Target, config.Start, err = startMerge(ctx, &c.Selector)
	} else {
		config.Target, err = c.DialRESP(ctx)
	}
	return config, err
}

// extent returns what a restore does to the present keys. The kind of the restored data decides that,
// unless a flag does. regions lists the regions that the data stands for, and is nil for a backup.
func (c *restoreCmd) extent(kind archive.Kind, regions []string) (importer.Policy, *restore.Scope) {
	scope := &restore.Scope{Regions: regions, Databases: c.DB, Force: c.Force}
	scope.Missing = c.Missing || (kind.HoldsDroppedKeys() && !c.Merge && !c.Replace)
	if c.Prefix != nil {
		scope.Prefix = []byte(*c.Prefix)
	}
	scope.KeysOnly = c.KeysOnly || scope.IsPartial()
	switch {
	case c.Replace:
		return importer.Flush, scope
	case c.Merge, scope.IsPartial(), kind.IsPartial():
		return importer.Merge, scope
	case kind.IsDataDirectory(): // the data may never have belonged to this cluster
		return importer.Refuse, scope
	}
	scope.SparesOthers = len(regions)+len(c.DB) == 0
	return importer.Flush, scope
}

// interruptedRestore advises on a restore that has failed when it may already have changed keys.
func interruptedRestore(err error, aside bool) error {
	if !aside {
		return &console.Problem{Saw: err.Error(), Why: "the restore may be unfinished, and then its databases answer -LOADING",
			Do: "repeat it on any host; or, if they do answer -LOADING, go back to the latest before-restore that lateral restore lists", Err: err}
	}
	return &console.Problem{Saw: err.Error(), Why: "the restore has changed either all of its keys or none", Do: afterLostLoad("before-restore"), Err: err}
}

// afterLostLoad advises on a load that was built aside, and whose result is unknown. saved is the kind of its
// restore point. If the loading host has not saved the old keys, the hosts keep them as a flush when their stages time out.
func afterLostLoad(saved string) string {
	return "if the old keys are still there, repeat it on any host; if they are gone and you want them back, wait 10 seconds, " +
		"find the flush or " + saved + " from the time of this command with lateral restore, and restore it with --replace, " +
		"which discards all later writes to its databases, or with --prefix, which overwrites only the keys with that prefix"
}

// load imports an RDB file into the cluster and prints the result. config is the result of connect.
func (c *restoreCmd) load(ctx context.Context, s *console.Streams, view *importView, name string, file *os.File, config importer.Config) error {
	config.Restores, config.Evict, config.Settings, config.TempDir = name, c.Evict, service.ImportSettings(c.Settings), c.TempDir
	config.Progress, config.Note, config.Confirm = view.show, view.note, view.confirmer(ctx, s, &c.confirmation)
	result, err := importer.File(ctx, config, file)
	view.End()
	switch {
	case errors.Is(err, importer.ErrSettings):
		return importProblem(err, importer.Result{Changed: true})
	case err != nil && result.Changed:
		return interruptedRestore(err, result.Aside)
	case err != nil:
		return importProblem(err, importer.Result{})
	case c.JSON:
		return s.Out.JSON(result)
	}
	s.Out.Printf("restored %s from %s", console.Count(result.Keys, "key"), console.Escape(c.Name))
	if result.Expired > 0 {
		s.Out.Printf(" (%d more had expired)", result.Expired)
	}
	s.Out.Printf("\n")
	if result.Keys == 0 && c.Prefix != nil && strings.ContainsAny(*c.Prefix, "*?[") {
		s.Err.Printf("--prefix is no pattern: it selects the keys that begin with exactly %s.\n", console.Escape(*c.Prefix))
	}
	switch {
	// A restore of missing keys has overwritten nothing, whereas its undo would discard newer writes.
	case result.Undo == "", config.Scope.Missing:
	// A restore with --prefix removes no keys, so a second one cannot undo the first one completely.
	case c.Prefix != nil:
		s.Out.Printf("to bring back the previous values: %s\n", console.Escape(commandLine(&c.Selector, "restore", result.Undo, "--prefix="+*c.Prefix)))
		s.Out.Printf("That command also discards later writes to those keys. It does not remove the keys that this restore has created.\n")
	case c.KeysOnly:
		printRollback(s.Out, commandLine(&c.Selector, "restore", result.Undo, "--keys-only"))
	default:
		printRollback(s.Out, commandLine(&c.Selector, "restore", result.Undo))
	}
	return nil
}
