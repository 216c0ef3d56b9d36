// SPDX-License-Identifier: Apache-2.0

package tierimport

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/storage/disk"
	"lateral/internal/storage/persist"
	"lateral/internal/transfer/archive"
)

// A tier is the directory of one database under one DiskPath.
type tier struct {
	*disk.File
	region string
	root   root
}

// A root is a DiskPath.
type root struct {
	ccf.Disk
	// isGuess is set for the manual's DiskPath if no line has it, since the user may have removed that line.
	isGuess bool
}

// ManualPath is the DiskPath that the manual and the packaged units have. It is a variable for tests.
var ManualPath = "/var/cache/lateral"

// A marker records that the import of a tier has begun.
type marker struct {
	LastUsed int64  `json:"last_used"` // disk.File.LastUsed in Unix ms, which changes if an earlier release uses the tier again
	Snapshot uint64 `json:"snapshot"`  // the number of the newest snapshot before the import
	Crashed  bool   `json:"crashed"`   // Import.crashed, which the data files do not show after the import's own start
}

func (t *tier) markerPath() string { return filepath.Join(filepath.Dir(t.Path), "importing.json") }

// readMarker returns nil unless an import of the tier's present contents has begun.
func (t *tier) readMarker() (*marker, error) {
	var m marker
	text, err := os.ReadFile(t.markerPath())
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if errors.Is(err, fs.ErrNotExist) || (err == nil && m.LastUsed != t.LastUsed.UnixMilli()) {
		return nil, nil
	}
	return &m, err
}

// Find returns the import of the tiers that the node's databases have, or nil if they have none. It
// uses the fields CCF, Service, StateDir and FS of p, and changes no file. If mayBeRunning is set, an
// earlier release may be using the files. The caller must close the result.
func Find(p *nodeenv.Process, mayBeRunning bool) (*Import, error) {
	im := &Import{process: p, hasFiles: p.StateDir != "" && nodeenv.Persists(p.CCF)}
	im.isDatabase = func(region string) bool {
		settings, _ := p.CCF.Region(region)
		return settings.Mode == ccf.ModeOrdered && !settings.Exact
	}
	return im.open(rootsOf(p.CCF), mayBeRunning)
}

// open opens the tiers under the given roots. It returns im, or nil if there are none.
func (im *Import) open(roots []root, mayBeRunning bool) (_ *Import, err error) {
	im.databases, im.targets = map[string]*database{}, map[string]*target{}
	defer func() {
		if err != nil {
			im.Close()
		}
	}()
	for _, r := range roots {
		if err := im.openTiers(r, mayBeRunning); err != nil && !r.isGuess {
			return nil, &Refusal{Saw: "the disk tier of a database cannot be read: " + err.Error(), Why: "it may hold keys that are in no other file",
				Do: "correct the fault; or to start without those keys, move the tier's elements.db away"}
		}
	}
	if len(im.tiers) == 0 {
		return nil, nil
	}
	loaded, err := im.scanFiles()
	if err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	im.crashed = loaded.Mark != "" && !loaded.Clean
	for _, t := range im.tiers {
		if err := im.admit(t, &loaded); err != nil {
			return nil, err
		}
	}
	im.tiers = slices.DeleteFunc(im.tiers, func(t *tier) bool { return t.File == nil })
	if len(im.tiers) == 0 {
		return nil, nil
	}
	return im, nil
}

// rootsOf returns the DiskPath of every auxiliary, whether or not a region lists it. A witness and a
// light host have none, because they store no keys.
func rootsOf(c *ccf.Config) (roots []root) {
	add := func(r root) {
		if !slices.ContainsFunc(roots, func(other root) bool { return filepath.Clean(other.Path) == filepath.Clean(r.Path) }) {
			roots = append(roots, r)
		}
	}
	for _, a := range c.Auxiliaries {
		switch {
		case a.Lateral != nil && (a.Lateral.Witness || a.Lateral.Light):
			return nil
		case a.Disk != nil:
			add(root{Disk: *a.Disk})
		}
	}
	add(root{Disk: ccf.Disk{Path: ManualPath}, isGuess: true})
	return roots
}

// openTiers opens the directories under a root that belong to regions which are databases now.
func (im *Import) openTiers(r root, mayBeRunning bool) error {
	c, dir := im.process.CCF, filepath.Join(r.Path, nodeenv.FileName(im.process.Service))
	// A DiskPath that is missing or is no directory has never held a tier.
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrPermission) {
		return err
	}
	for _, entry := range entries {
		name, _ := url.QueryUnescape(entry.Name())
		// A long name is truncated, and only the configuration has all of it.
		if i := slices.IndexFunc(c.Regions, func(g ccf.Region) bool { return nodeenv.FileName(g.Name) == entry.Name() }); i >= 0 {
			name = c.Regions[i].Name
		}
		if !entry.IsDir() || !im.isDatabase(name) {
			continue
		}
		f, err := disk.OpenFile(filepath.Join(dir, entry.Name()), name, mayBeRunning && !r.isGuess)
		if err != nil {
			return err
		}
		if f != nil {
			t := &tier{f, name, r}
			d := im.database(name)
			im.tiers, d.tiers = append(im.tiers, t), append(d.tiers, t)
		}
	}
	return nil
}

// scanFiles shows each database its records in the data files.
func (im *Import) scanFiles() (loaded persist.Loaded, err error) {
	if !im.hasFiles {
		return loaded, nil
	}
	loaded, im.snapshot, err = persist.Inspect(im.process.FS, im.process.DataDir(), func(stored string) persist.Target {
		if name := strings.TrimPrefix(stored, archive.LoggedFlushPrefix); im.isDatabase(name) {
			return persist.TargetFunc(im.database(name).scan)
		}
		return nil
	})
	return loaded, err
}

// maxStopTime bounds the time between the last write to the data files and the closing of the tiers,
// in a clean stop.
const maxStopTime = time.Hour

// admit decides whether the keys of a tier are loaded. If not, it closes the tier, which is then empty
// and only has to be renamed. For a tier that must be left alone, it sets t.File to nil.
func (im *Import) admit(t *tier, loaded *persist.Loaded) error {
	begun, err := t.readMarker()
	d, closedAfter := im.databases[t.region], t.LastUsed.Sub(loaded.End)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", t.markerPath(), err)
	case begun != nil && begun.Snapshot != im.snapshot: // The data files have the keys already.
		t.Close()
	case begun != nil:
		im.crashed = begun.Crashed
	// A directory that no line mentions counts only if the run that wrote the data files has closed it.
	case t.root.isGuess && (!loaded.Clean || closedAfter < 0 || closedAfter > maxStopTime):
		t.Close()
		t.File, d.tiers = nil, slices.DeleteFunc(d.tiers, func(other *tier) bool { return other == t })
	case t.root.ClearDiskOnStartup || t.root.Restore == "NEVER":
		t.Close()
	// Either the last run had no tier, or it was killed while it wrote its memory to the tier.
	case loaded.Clean && !t.LastUsed.IsZero() && closedAfter < -time.Second && !t.IsEmpty() && t.root.Restore != "ALWAYS":
		return &Refusal{
			Saw: fmt.Sprintf("the disk tier of %s was last used at %s, but the service ran until %s", textfmt.Region(t.region),
				t.LastUsed.UTC().Format(time.RFC3339), loaded.End.UTC().Format(time.RFC3339)),
			Why: "the tier may hold keys that have been deleted since",
			Do:  "to load its keys, set Restore=ALWAYS next to DiskPath for one start; to start without them, move " + t.Path + " away"}
	}
	return nil
}
