// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/settingstore"
	"lateral/internal/storage/vfs"
)

// A failingDisk fails after a given number of renames. Each step of startup commits with a rename.
type failingDisk struct {
	vfs.OS
	renames int
}

func (d *failingDisk) Rename(from, to string) error {
	d.renames--
	if d.renames < 0 {
		return errors.New("the disk has failed")
	}
	return d.OS.Rename(from, to)
}

// claim claims the data directory as a starting host would, with the given lines in cache.ccf, and returns its path.
func claim(t *testing.T, fsys vfs.FS, stateDir, lines string) (string, error) {
	t.Helper()
	config, err := ccf.Parse(ccf.Source{Name: "cache.ccf", Data: []byte("Mode=ordered\nPersist=true\n" + lines)})
	if err != nil {
		t.Fatal(err)
	}
	p := &nodeenv.Process{Service: "lateral", CCF: config, StateDir: stateDir, FS: fsys, Wall: time.Now, Log: slog.New(slog.DiscardHandler)}
	if err := p.LockDataDir(); err != nil {
		t.Fatal(err)
	}
	defer p.UnlockDataDir()
	return p.DataDir(), (&Registry{Process: p}).ClaimDataDir()
}

func TestPasswordOutlastsAFailedStartAfterJoin(t *testing.T) {
	const joined = "ClusterName=shop\nInvitedBy=127.0.0.9:1\n"
	want := []settingstore.Entry{{Name: settingstore.Password, Value: "resetpass #1"}}
	for renames := range 3 {
		stateDir := t.TempDir()
		dir, err := claim(t, vfs.OS{}, stateDir, "Standalone=true\n")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, SharedFile), settingstore.ProposalFile(want), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := claim(t, &failingDisk{renames: renames}, stateDir, joined); err == nil {
			t.Errorf("the start has succeeded with %d renames", renames)
		}
		if _, err := claim(t, vfs.OS{}, stateDir, joined); err != nil {
			t.Fatal(err)
		}
		got, err := ReadShared(vfs.OS{}, dir)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("after a failure behind %d renames, the settings are %v: %v", renames, got, err)
		}
	}
}

func TestLineageFollowsTheData(t *testing.T) {
	stateDir := t.TempDir()
	start := func(lines string) membership {
		t.Helper()
		dir, err := claim(t, vfs.OS{}, stateDir, lines)
		m, unread := readMembership(vfs.OS{}, filepath.Join(dir, membershipFile))
		if err != nil || unread != nil {
			t.Fatalf("claim error = %v, readMembership error = %v; want none", err, unread)
		}
		return m
	}
	start("Standalone=true\n")
	start("ClusterName=first\n")
	if m := start("ClusterName=renamed\n"); !slices.Equal(m.FormerNames, []string{"first"}) || !m.Since.IsZero() {
		t.Errorf("membership after a rename = %+v, want the former name first and no Since", m)
	}
	for range 2 {
		if m := start("ClusterName=other\nInvitedBy=127.0.0.9:1\n"); len(m.FormerNames) > 0 || m.Since.IsZero() {
			t.Errorf("after joining another cluster: %+v, want Since and no former names", m)
		}
	}
}
