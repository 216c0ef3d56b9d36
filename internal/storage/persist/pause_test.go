// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/storage/changelog"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

const stepValue = "a step of an import"

// filesWithStep returns the paths of the files that hold stepValue, except for tail files, which a start skips
// once the log has their records.
func filesWithStep(disk *memfs.Disk) (paths []string) {
	for path := range disk.Files() {
		if content, _ := vfs.ReadFile(disk.Mount(), path); strings.Contains(string(content), stepValue) && !strings.HasSuffix(path, ".tail") {
			paths = append(paths, path)
		}
	}
	return paths
}

// However an import ends, a snapshot replaces the log with its steps, so that no later start replays them.
func TestSnapshotFollowsTheStepsOfAnImport(t *testing.T) {
	restart := func(g *rig) *rig {
		g.disk.Kill()
		g.Close()
		return open(g.t, g.disk)
	}
	for name, end := range map[string]func(*rig) *rig{
		"end of the import": func(g *rig) *rig {
			g.ResumeSnapshots()
			g.writeMany(8)
			return g
		},
		"clean stop": func(g *rig) *rig {
			g.close()
			return nil
		},
		"crash with the step in the tail": func(g *rig) *rig {
			g = restart(g)
			time.Sleep(2 * time.Second)
			return g
		},
		"crash with the step in the log, and clean stop": func(g *rig) *rig {
			g.writeMany(2)
			restart(g).close()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := open(t, memfs.New())
				g.writeMany(2)
				if !g.PauseSnapshots() {
					t.Fatal("PauseSnapshots = false, want true")
				}
				step := change("step", stepValue)
				step.Element.Value.Form = changelog.FormStaged
				g.journal.Append(1, step)
				g.write(0)
				g.WriteOut()

				running := end(g)
				if left := filesWithStep(g.disk); left != nil {
					t.Errorf("files with the step at the end = %q, want none", left)
				}
				if running != nil {
					running.close()
				}
				g = open(t, g.disk)
				defer g.close()
				if g.last < 3 || len(g.loaded.Damage) > 0 {
					t.Errorf("loaded write %d with the damage %q, want at least write 3 and no damage", g.last, g.loaded.Damage)
				}
			})
		})
	}
}

// A snapshot during an import would drop the steps that a restart needs in order to replay the switch.
func TestNoSnapshotBeginsDuringAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		defer g.close()
		g.writeMany(2)
		if !g.PauseSnapshots() {
			t.Fatal("PauseSnapshots = false, want true")
		}
		g.journal.Append(1, change("step", stepValue))
		g.writeMany(2)
		g.Compact()
		time.Sleep(time.Minute)
		if filesWithStep(g.disk) == nil {
			t.Error("no file has the step after Compact during the pause, want the log to keep it")
		}
		g.ResumeSnapshots()
		time.Sleep(time.Minute)
		if left := filesWithStep(g.disk); left != nil {
			t.Errorf("files with the step after the pause = %q, want none", left)
		}
	})
}
