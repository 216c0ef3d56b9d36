// SPDX-License-Identifier: Apache-2.0

//go:build linux

package service

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A state directory on a volume that fstab lists, but that is not mounted, must not pass for a first start.
func TestMissingVolumeIsFound(t *testing.T) {
	root := resolveLinks(t.TempDir())
	if err := os.Mkdir(root+"/data", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("data", root+"/link"); err != nil {
		t.Fatal(err)
	}
	const data = "UUID=1\t@/data/\text4\tnofail 0 2\n"
	for _, c := range []struct{ name, dir, listed, mounted, want string }{
		{"not mounted", "data/lateral", data, "/dev/a / ext4 rw 0 0\n/dev/b @ ext4 rw 0 0\n", "@/data"},
		{"the mount point itself", "data", data, "", "@/data"},
		{"through a link", "link/new/lateral", data, "", "@/data"},
		{"with a space", "my disk/lateral", `/dev/b @/my\040disk ext4`, "", "@/my disk"},
		{"mounted", "data/lateral", data, "/dev/b @/data ext4 rw 0 0\n", ""},
		{"on a volume of its own", "data/lateral", data, "/dev/c @/data/lateral ext4 rw 0 0\n", ""},
		{"a similar name", "data2/lateral", data, "", ""},
		{"commented out", "data/lateral", " #" + data + "\n/dev/a none swap sw 0 0\n/dev/b / ext4 defaults 0 1", "", ""},
	} {
		expand := strings.NewReplacer("@", root).Replace
		if got := missingVolume(filepath.Join(root, c.dir), expand(c.listed), expand(c.mounted)); got != expand(c.want) {
			t.Errorf("%s: missing volume = %q, want %q", c.name, got, expand(c.want))
		}
	}
}
