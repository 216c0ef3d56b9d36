// SPDX-License-Identifier: Apache-2.0

package raftimport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/storage/vfs"
)

// progressFile holds a region's progress, next to the Raft files.
const progressFile = "0.log~"

const (
	pollInterval = 200 * time.Millisecond
	retryPause   = 2 * time.Second // after a failed import
	askTimeout   = 5 * time.Second
	batchBytes   = 1 << 20
	pieceBytes   = 256 << 10 // how much of a witness's log one answer holds
)

// Config connects an Importer to its node.
type Config struct {
	Process *nodeenv.Process
	// Ask sends a question to all linked nodes, which pass it to Importer.Answer.
	Ask func(ctx context.Context, question string) (answers []string, silent int)
	// Primary returns the name of the databases' primary, or "", and whether that is this host.
	Primary func() (name string, isSelf bool)
	// OldPeer returns why a running host of an earlier release is refused, or "".
	OldPeer func() string
	// Keys returns the number of keys in a database. ok is false while this host is not in sync.
	Keys func(region string) (keys int, ok bool)
	// HasWrites reports whether this host's copy of a database has ever had a write.
	HasWrites func(region string) bool
	// Write runs commands on the primary, although their database is closed, and waits for the commit.
	// The database's later stamps must be larger than the Stamp of a command.
	Write func(ctx context.Context, commands []cache.Command) error
	// Refuse makes a region refuse commands for the given reason, or serve them if why is "". It must
	// not block.
	Refuse func(region, why string)
}

// An Importer runs the imports of one node. Its methods may be called concurrently.
type Importer struct {
	Config
	name    string
	regions map[string]*region // the exact regions; not changed after Open
	wake    chan struct{}
	mu      sync.Mutex // guards the changing fields of all regions
}

type region struct {
	settings *ccf.Region
	dir      string

	progress
	files      *raftFiles // never modified; nil if there are none, and once the import is done
	saved      stage      // the stage in progressFile
	why        string     // why the region is closed
	forced     bool       // an operator has overridden the doubts
	encodedLog []byte     // on a witness, files.entries for other hosts
}

// Open reads the Raft files of the exact regions, unless they have been imported.
func Open(c Config) (*Importer, error) {
	p := c.Process
	im := &Importer{Config: c, name: p.Host + "/" + p.Service, regions: map[string]*region{}, wake: make(chan struct{}, 1)}
	for i := range p.CCF.Regions {
		r := &region{settings: &p.CCF.Regions[i], why: "the hosts are comparing their files"}
		name := r.settings.Name
		if err := im.read(r); err != nil {
			return nil, fmt.Errorf("%w: region %s: %w", nodeenv.ErrStateDir, name, err)
		}
		if r.settings.Exact {
			im.regions[name] = r
			im.publish(r)
		} else if r.files != nil {
			p.Log.Warn("a region had Mode=exact in an earlier release; its files are imported only if it has that mode", "region", name, "dir", r.dir)
		}
	}
	return im, nil
}

func (im *Importer) read(r *region) error {
	p := im.Process
	if p.StateDir == "" {
		return nil
	}
	r.dir = filepath.Join(p.DataDir(), "exact", nodeenv.FileName(r.settings.Name))
	hasProgress, err := readJSON(p.FS, filepath.Join(r.dir, progressFile), &r.progress)
	if r.saved = r.Stage; err != nil || r.Stage == stageDone {
		return err
	}
	r.files = readFiles(p.FS, r.dir)
	if hasProgress {
		return nil
	}
	// A region with Founders did not wait for its former members.
	if r.files == nil && r.settings.Exact && r.settings.Founders == 0 {
		var members map[string][]string
		_, err = readJSON(p.FS, filepath.Join(p.StateDir, url.QueryEscape(p.Service)+".members"), &members)
		r.Awaits = members[r.settings.Name]
	}
	if r.files != nil || len(r.Awaits) > 0 {
		r.Stage = stageWaiting
	}
	return err
}

func readJSON(fsys vfs.FS, path string, v any) (found bool, err error) {
	text, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		if err = json.Unmarshal(text, v); err != nil {
			err = fmt.Errorf("%s: %w", path, err)
		}
	}
	return true, err
}

// publish closes or opens a region, according to its stage.
func (im *Importer) publish(r *region) {
	why := ""
	if r.Stage.isPending() {
		why = "it is being upgraded from an earlier release: " + r.why
	}
	im.Refuse(r.settings.Name, why)
}

// state returns a copy of a region's present state.
func (im *Importer) state(name string) region {
	if im.regions[name] == nil {
		return region{}
	}
	im.mu.Lock()
	defer im.mu.Unlock()
	return *im.regions[name]
}

func (im *Importer) update(name string, change func(*region)) {
	im.mu.Lock()
	defer im.mu.Unlock()
	change(im.regions[name])
	im.publish(im.regions[name])
}

// save records a region's progress on the disk, and only then puts it into effect.
func (im *Importer) save(r *region, p progress) error {
	if fsys := im.Process.FS; r.dir != "" {
		text, _ := json.Marshal(p)
		if err := errors.Join(fsys.MkdirAll(r.dir), vfs.ReplaceFile(fsys, filepath.Join(r.dir, progressFile), text)); err != nil {
			return err
		}
	}
	im.update(r.settings.Name, func(r *region) {
		r.progress, r.saved = p, p.Stage
		if p.Stage == stageDone {
			r.files, r.encodedLog = nil, nil
		}
	})
	return nil
}

// Run advances the imports until ctx is canceled. It is idle while no import is pending.
func (im *Importer) Run(ctx context.Context) {
	for ctx.Err() == nil {
		var retry <-chan time.Time
		for _, name := range slices.Sorted(maps.Keys(im.regions)) {
			r := im.state(name)
			if !r.Stage.isPending() {
				continue
			}
			retry = time.After(pollInterval)
			why, err := im.advance(ctx, &r)
			if err != nil && ctx.Err() == nil {
				why, retry = "its import has failed, and is retried: "+err.Error(), time.After(retryPause)
			}
			if why != "" && why != r.why {
				im.Process.Log.Info("exact region waits for its upgrade", "region", name, "why", why)
				im.update(name, func(r *region) { r.why = why })
			}
		}
		select {
		case <-ctx.Done():
		case <-retry:
		case <-im.wake:
		}
	}
}

// advance takes the next step of an import, and returns what the region waits for.
func (im *Importer) advance(ctx context.Context, r *region) (why string, err error) {
	name := r.settings.Name
	// A host without files could not tell after a restart that it has to wait.
	if r.files == nil && r.saved != r.Stage {
		if err := im.save(r, r.progress); err != nil {
			return "", err
		}
	}
	// Check this before the survey, which counts the keys.
	_, inSync := im.Keys(name)
	c, finished := im.survey(ctx, r)
	switch {
	case finished != nil:
		return "", im.finish(r, *finished)
	case len(c.doubts) > 0 && !r.forced:
		return strings.Join(c.doubts, "; ") + "; see what lateral recover " + name + " would give up", nil
	case c.source == nil && r.forced:
		return "", im.finish(r, progress{Stage: stageDone, Forced: true})
	case c.source == nil:
		return "", im.save(r, progress{Stage: stageNone})
	case c.source.Name != im.name:
		return c.source.Name + " imports its files, which are the newest", nil
	case !inSync:
		return "its import needs a primary, with which this host is in sync", nil
	}
	return "", im.copyKeys(ctx, r, &c)
}

// collect returns this host's report about a region, followed by the reports of all linked hosts.
func (im *Importer) collect(ctx context.Context, r *region) (reports []*report, hasOldPeer bool) {
	own := im.reportOf(r)
	reports, hasOldPeer = []*report{own}, im.OldPeer() != ""
	for _, answer := range im.ask(ctx, question{Region: r.settings.Name, From: im.name, Waits: r.Stage.isPending(), HasData: own.Files != nil && own.Files.Written}) {
		if peer := new(report); json.Unmarshal([]byte(answer), peer) == nil {
			reports = append(reports, peer)
		} else {
			hasOldPeer = true
		}
	}
	return reports, hasOldPeer
}

// survey compares the files of all linked hosts. If the import has finished on another host, survey also
// returns that host's progress.
func (im *Importer) survey(ctx context.Context, r *region) (c choice, finished *progress) {
	reports, hasOldPeer := im.collect(ctx, r)
	own := reports[0]
	c = choose(reports)
	if hasOldPeer {
		c.doubt("a host still runs an earlier release")
	}
	for _, peer := range reports {
		switch {
		case peer.Stage != stageDone:
		case own.Primary == "" || peer.Primary != own.Primary:
			c.doubts = []string{peer.Name + " has already imported the files, but has no primary in common with this host"}
		case peer.Imported.Group != 0 && !primaryOf(reports).HasWrites:
			c.doubts = []string{peer.Name + " has already imported the files, but the primary has not confirmed that it has the keys"}
		case !peer.covers(own.Files):
			c.doubts = []string{peer.Name + " has missed a rollback, so the database lacks the writes that the earlier release has since made in this host's files " +
				"(to keep the database as it is, move " + r.dir + " elsewhere and restart)"}
		default:
			finished = &peer.progress
		}
	}
	// Keys in the database are either those of an interrupted import, or were written by hosts that
	// knew nothing of the files.
	interrupted := slices.ContainsFunc(reports, func(peer *report) bool { return peer.Stage == stageCopying })
	if keys, _ := im.Keys(r.settings.Name); keys > 0 && c.source != nil && !interrupted {
		c.doubt("the database already has %d keys, which the import would replace", keys)
	}
	return c, finished
}

func (im *Importer) finish(r *region, p progress) error {
	err := im.save(r, p)
	if err == nil {
		im.Process.Log.Info("exact region is upgraded; its former files can be removed", "region", r.settings.Name, "dir", r.dir)
	}
	return err
}

// copyKeys replaces the contents of the database with those of this host's files.
func (im *Importer) copyKeys(ctx context.Context, r *region, c *choice) error {
	name, files := r.settings.Name, *r.files
	files.votes, files.entries = map[uint64]bool{}, slices.Clone(files.entries)
	im.update(name, func(r *region) { r.why = "this host imports its files, which are the newest" })
	if w := c.witness; w != nil && files.continuesWith(w.Files.Prior) {
		if err := im.appendWitnessLog(ctx, name, &files, w); err != nil {
			return err
		}
	}
	s, err := files.load(&r.settings.Attr)
	if err != nil && !r.forced {
		// Report the damage to the other hosts, and leave the decision to the operator.
		damaged := *r.files
		damaged.Damage = err.Error()
		im.update(name, func(r *region) { r.files = &damaged })
		return nil
	}
	if err := im.save(r, progress{Stage: stageCopying}); err != nil {
		return err
	}
	// The group's clock has advanced with the wall clock since the last update of the files.
	now := im.Process.Now()
	groupNow := files.clock + max(now-files.wall, 0)
	// The first command carries the last stamp, so that fencing tokens keep growing.
	batch, size := []cache.Command{{Op: cache.RemoveAll, Region: name, Stamp: cache.Stamp{Time: s.lastStamp, Node: writerID}}}, 0
	for key := range s.elements {
		put, ok := s.take(key, groupNow, now)
		if !ok {
			continue
		}
		if size >= batchBytes {
			if err := im.Write(ctx, batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
		put.Region = name
		batch, size = append(batch, put), size+len(key)+put.Value.Size()
	}
	if err := im.Write(ctx, batch); err != nil {
		return err
	}
	return im.finish(r, progress{Stage: stageDone, Imported: summary{Group: files.Group, Replaces: files.Replaces, Last: files.Last}, Forced: r.forced})
}

// appendWitnessLog fetches the log of a witness, and continues the log in files with it.
func (im *Importer) appendWitnessLog(ctx context.Context, name string, files *raftFiles, witness *report) error {
	var encoded strings.Builder
	for more := true; more; {
		piece := strings.Join(im.ask(ctx, question{Region: name, LogOf: witness.Name, Offset: encoded.Len()}), "")
		encoded.WriteString(piece)
		more = len(piece) == pieceBytes
	}
	log := raftFiles{summary: summary{Prior: witness.Files.Prior}}
	if !log.addEntries(&valuecodec.Reader{Rest: encoded.String()}) {
		return fmt.Errorf("the log of the witness %s has not arrived", witness.Name)
	}
	files.entries = append(slices.DeleteFunc(files.entries, func(e entry) bool { return e.Index > log.Prior.Index }), log.entries...)
	files.Last = witness.Files.Last
	return nil
}

// Recover describes what an import of this host's files would give up, and starts that import if
// confirm is set. The risk is "" if the region does not wait for an operator.
func (im *Importer) Recover(ctx context.Context, name string, confirm bool) (risk string, err error) {
	r := im.state(name)
	if !r.Stage.isPending() {
		return "", nil
	}
	c, finished := im.survey(ctx, &r)
	switch {
	case finished != nil || len(c.doubts) == 0:
		return "", nil
	case im.OldPeer() != "":
		return "", fmt.Errorf("%w: %s", cache.ErrNotRecovered, im.OldPeer())
	case c.source == nil:
		risk = "the region starts without the data of the earlier release"
	case c.source.Name != im.name:
		return "", fmt.Errorf("%w: %s has the files to import; recover there", cache.ErrNotRecovered, c.source.Name)
	case c.witness != nil && !r.files.continuesWith(c.witness.Files.Prior):
		risk = "this host's files are imported, and the later writes, which the witness " + c.witness.Name + " has seen, are lost, including locks"
	default:
		risk = "this host's files are imported, and any writes that they lack are lost, including locks"
	}
	if confirm {
		im.update(name, func(r *region) { r.forced = true })
	}
	return risk + " (" + strings.Join(c.doubts, "; ") + ")", nil
}

// QuestionPrefix starts each question of an Importer.
const QuestionPrefix = "raft "

// A question asks for a report in JSON or, if LogOf is set, for a piece of that host's encoded log.
type question struct {
	Region  string `json:"region"`
	From    string `json:"from,omitempty"`
	Waits   bool   `json:"waits,omitempty"`    // the sender keeps the region closed
	HasData bool   `json:"has_data,omitempty"` // the sender's files have had a write
	LogOf   string `json:"log_of,omitempty"`
	Offset  int    `json:"offset,omitempty"`
}

func (im *Importer) ask(ctx context.Context, q question) []string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	text, _ := json.Marshal(q)
	answers, _ := im.Ask(ctx, QuestionPrefix+string(text))
	return answers
}

// Answer answers the question of another host's Importer.
func (im *Importer) Answer(text string) string {
	var q question
	if json.Unmarshal([]byte(strings.TrimPrefix(text, QuestionPrefix)), &q) != nil {
		return ""
	}
	if q.LogOf != "" {
		return im.pieceOfLog(&q)
	}
	if q.Waits && im.regions[q.Region] != nil {
		im.update(q.Region, func(r *region) {
			// A host that has no files of its own, such as a new host, must not serve the empty database either.
			if r.Stage == stageNone && q.HasData {
				r.progress = progress{Stage: stageWaiting, Awaits: []string{q.From}}
				sleep.Wake(im.wake)
			}
		})
	}
	r := im.state(q.Region)
	answer, _ := json.Marshal(im.reportOf(&r))
	return string(answer)
}

func (im *Importer) reportOf(r *region) *report {
	primary, isPrimary := im.Primary()
	own := &report{progress: r.progress, Name: im.name, Primary: primary, Witness: r.settings != nil && r.settings.Witness}
	if r.settings != nil {
		_, inSync := im.Keys(r.settings.Name)
		own.Leads, own.HasWrites = isPrimary && inSync, im.HasWrites(r.settings.Name)
	}
	if r.files != nil {
		own.Files = &r.files.summary
		own.Witness = r.files.Witness || (own.Witness && r.files.Group == 0)
	}
	return own
}

func (im *Importer) pieceOfLog(q *question) (piece string) {
	if q.LogOf != im.name || im.regions[q.Region] == nil {
		return ""
	}
	im.update(q.Region, func(r *region) {
		if r.encodedLog == nil && r.files != nil {
			r.encodedLog = r.files.appendEntries(nil)
		}
		rest := r.encodedLog[min(max(q.Offset, 0), len(r.encodedLog)):]
		piece = string(rest[:min(len(rest), pieceBytes)])
	})
	return piece
}
