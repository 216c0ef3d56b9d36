// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/cluster"
)

// StoredKeys must also read the log's .tail file, which with everysec holds the only copy of a killed node's last writes.
func TestStoredKeysIncludeTheTail(t *testing.T) {
	const data = "/state/lateral.data/"
	whole, withoutTail := t.TempDir(), t.TempDir()
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET appendfsync everysec", "SET early 1")
		time.Sleep(5 * time.Second)
		c.Client(1).Run("SET late 1", "SET last 1")
		c.Kill(1)
		disk := c.Disks[1].Mount()
		names, _ := disk.ReadDir(filepath.Dir(data))
		for _, name := range names {
			text, err := vfs.ReadFile(disk, data+name)
			err = errors.Join(err, os.WriteFile(filepath.Join(whole, name), text, 0o600))
			if filepath.Ext(name) != ".tail" {
				err = errors.Join(err, os.WriteFile(filepath.Join(withoutTail, name), text, 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	})
	if all, some := StoredKeys(t.Context(), whole), StoredKeys(t.Context(), withoutTail); all != 3 || some >= 3 {
		t.Errorf("%d keys, and %d without the tail; want 3 and fewer", all, some)
	}
}
