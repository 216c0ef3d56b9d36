// SPDX-License-Identifier: Apache-2.0

package witnessadmin_test

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/cluster/invitation"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/ops/health"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/cluster"
	"lateral/internal/transfer/archive"
)

// filesWithPassword returns the files on a host's disk that contain the SQL password.
func (r rig) filesWithPassword(host int) (paths []string) {
	disk := r.Disks[host].Clone()
	files := disk.Mount()
	for path := range disk.Files() {
		if content, _ := vfs.ReadFile(files, path); bytes.Contains(content, []byte(password)) {
			paths = append(paths, path)
		}
	}
	return paths
}

func (r rig) expectStoresPassword(host int, want bool) {
	r.T.Helper()
	if paths := r.filesWithPassword(host); (len(paths) > 0) != want {
		r.T.Errorf("files of h%d with the password = %v, want any = %t", host, paths, want)
	}
}

func (r rig) settings(host int) *settingstore.Store { return node.OfNode(r.Nodes[host].Node).Shared() }

// thirdHosts lists the kinds of host that never connect to the SQL server.
var thirdHosts = map[string]cluster.Options{
	"light host": {Hosts: 3, Light: 3},
	"witness": {Hosts: 3, File: func(host int) string {
		return invitation.Regions + "\n" + invitation.Endpoint + fmt.Sprintf("Witness=%t\n", host == 3)
	}},
}

func TestOnlyHostsWithAllKeysGetThePassword(t *testing.T) {
	for name, options := range thirdHosts {
		t.Run(name, func(t *testing.T) {
			run(t, options, func(t testing.TB, r rig) {
				r.turnOn(1)
				if s, _ := witnessadmin.Stored(r.settings(3)); s.URL != "" || s.Server != shownURL {
					t.Errorf("setting on h3 = %+v, want the server without the URL", s)
				}
				r.turnOn(3)
				for host := 1; host <= 3; host++ {
					r.expectStoresPassword(host, host < 3)
				}

				// A new host first gets the entry without the URL, which the whole entry must then replace.
				r.Restart(3)
				r.Stop(2)
				r.Reinstall(2)
				r.Partition(1, 2)
				r.Start(2)
				time.Sleep(10 * time.Second)
				r.Heal()
				r.await("the URL on h2", time.Minute, func() bool { return len(r.filesWithPassword(2)) > 0 })
				r.expectStoresPassword(1, true)
				r.expectStoresPassword(3, false)
			})
		})
	}
}

// Release a7161a0a has stored the URL on a witness too.
func TestStartDeletesANeedlessPassword(t *testing.T) {
	run(t, thirdHosts["witness"], func(t testing.TB, r rig) {
		r.turnOn(1)
		path := r.filesWithPassword(1)[0]
		file, err := vfs.ReadFile(r.Disks[1].Mount(), path)
		r.Stop(3)
		if err := errors.Join(err, vfs.ReplaceFile(r.Disks[3].Mount(), path, file)); err != nil {
			t.Fatal(err)
		}
		r.Boot(3)
		time.Sleep(time.Second)
		r.expectStoresPassword(3, false)
		r.expectSetting("sql-witness", shownURL)
	})
}

func TestDepartingHostDeletesThePassword(t *testing.T) {
	for name, depart := range map[string]func(rig) error{
		"leave": func(r rig) error {
			defer time.Sleep(2 * time.Second)
			return r.Nodes[2].Leave(r.T.Context())
		},
		"leave --force": func(r rig) error {
			r.Partition(1, 2)
			return r.Nodes[2].Reset(false)
		},
		"backup directory of an earlier membership": func(r rig) error {
			path, files := r.filesWithPassword(2)[0], r.Disks[2].Mount()
			file, err := vfs.ReadFile(files, path)
			backup := filepath.Dir(path) + archive.JoinSuffix + "1"
			return errors.Join(err, files.MkdirAll(backup), vfs.ReplaceFile(files, filepath.Join(backup, filepath.Base(path)), file), r.Nodes[2].Reset(false))
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, cluster.Options{}, func(t testing.TB, r rig) {
				r.turnOn(1)
				r.expectStoresPassword(2, true)
				if err := depart(r); err != nil {
					t.Fatal(err)
				}
				r.expectStoresPassword(2, false)
				r.expectStoresPassword(1, true)
			})
		})
	}
}

func TestUnencryptedLinksAreAWarning(t *testing.T) {
	run(t, cluster.Options{Uninvited: true}, func(t testing.TB, r rig) {
		r.turnOn(1)
		r.expectHealth(health.SQLPasswordUnencrypted, false)
	})
}
