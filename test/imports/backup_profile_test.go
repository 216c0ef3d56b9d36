// SPDX-License-Identifier: Apache-2.0

//go:build ci

package imports

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/profile"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
)

// syncedFile returns the file that SYNC sends to a client of host 1.
func syncedFile(c *cluster.Cluster, port uint16) []byte {
	c.T.Helper()
	conn, err := c.Dial(context.Background(), 1, port)
	if err != nil {
		c.T.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(conn, "SYNC\r\n")
	replies := respclient.NewReader(conn)
	replies.Line()
	file, _ := io.ReadAll(replies)
	return file
}

func fileWith(p profile.Profile) []byte {
	var file bytes.Buffer
	w := rdb.NewWriter(&file, rdb.Redis6, 0)
	for name, value := range p.Fields() {
		w.Aux(name, value)
	}
	w.Write(&rdb.Entry{Key: "k", Value: rdb.Value{Text: "v"}})
	w.Close()
	return file.Bytes()
}

// importWithSettings does the work of lateral import --flush --settings on host 2, and returns the reported
// differences in settings.
func importWithSettings(c *cluster.Cluster, file []byte) (string, error) {
	c.T.Helper()
	return importBackup(c, file, importer.Flush, true)
}

func importBackup(c *cluster.Cluster, file []byte, existing importer.Policy, takesSettings bool) (string, error) {
	c.T.Helper()
	path := filepath.Join(c.Dir(), "with-settings.rdb")
	os.WriteFile(path, file, 0o600)
	f, err := os.Open(path)
	if err != nil {
		c.T.Fatal(err)
	}
	defer f.Close()
	conn, err := c.Dial(context.Background(), 2, cluster.TrustedPort)
	if err != nil {
		c.T.Fatal(err)
	}
	config := importer.Config{Target: conn, Existing: existing, Settings: &importer.Settings{Catalog: resp.Catalog(), Take: takesSettings},
		Progress: func(importer.Progress) {}, Note: func(string) {}}
	result, err := importer.File(context.Background(), config, f)
	return strings.Join(result.Differences, "\n"), err
}

func TestBackupRebuildsTheCluster(t *testing.T) {
	const settings = "CONFIG GET maxmemory-policy* maxmemory-db* notify* backup-every timeout client-output*"
	var file []byte
	var wantSettings, wantUsers string
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("SET k v", "CONFIG SET maxmemory-policy noeviction maxmemory-policy-db1 allkeys-lfu maxmemory-db1 1mb notify-keyspace-events Ex backup-every 1d",
			"ACL SETUSER shop on >cart ~shop:* +@read (~log +lpush)", "ACL SETUSER default -flushall", "CONFIG SET requirepass main", "AUTH main")
		wantSettings, wantUsers = client.Try(settings), client.Try("ACL LIST")
		client.Run("SAVE")
		saved, err := clustertest.RecallOn(c, 1).Open(context.Background(), &clustertest.PointsOn(c, 1, "save", 1)[0])
		if err != nil {
			t.Fatal(err)
		}
		defer saved.Close()
		file, _ = io.ReadAll(io.NewSectionReader(saved, 0, 1<<20))
	})
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET timeout 500", "ACL SETUSER shop on >other ~* &* +@all (~x +get)")
		if _, err := importWithSettings(c, file); err != nil {
			t.Fatal(err)
		}
		client := c.Client(1)
		clustertest.Dialogue(client, "GET k -> -NOAUTH", "AUTH main -> OK", "GET k -> v", settings+" -> "+wantSettings, "ACL LIST -> "+wantUsers)
		if differences, err := importWithSettings(c, file); differences != "" || err != nil {
			t.Errorf("second import: differences %s, error %v; want neither", differences, err)
		}
	})
}

//ci:race
func TestOnlyTrustedClientsGetTheHashesOfPasswords(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("SET k v", "ACL SETUSER shop on >cart")
		for port, users := range map[uint16]int{cluster.RedisPort: 0, cluster.TrustedPort: 2} {
			p, err := profile.ReadFile(bytes.NewReader(syncedFile(c, port)))
			if err != nil || len(p.Users) != users {
				t.Errorf("users in the snapshot from port %d = %q, %v; want %d users", port, p.Users, err, users)
			}
		}
	})
}

//ci:race
func TestOpenSourceRemovesNoPassword(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET requirepass main")
		open := profile.Profile{Users: map[string][]string{"default": {"on", "nopass", "~*", "&*", "+@all", "-keys"}}}
		differences, err := importWithSettings(c, fileWith(open))
		if err != nil || !strings.Contains(differences, "needs no password in the source, and has a password here; the password here is kept") {
			t.Errorf("import = %s, %v; want a note that the password is kept", differences, err)
		}
		clustertest.Dialogue(c.Client(1), "GET k -> -NOAUTH", "AUTH main -> OK", "GET k -> v", "KEYS * -> -NOPERM")
	})
}

// The keys of a protected backup never become readable without a password, even without --settings.
func TestBackupsPasswordProtectsItsKeys(t *testing.T) {
	withDefault := func(rules ...string) []byte {
		return fileWith(profile.Profile{Users: map[string][]string{"default": append(rules, "~*", "&*", "+@all")}})
	}
	protected := withDefault("on", fmt.Sprintf("#%x", sha256.Sum256([]byte("main"))))
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		// A new password would lock out the applications of the existing keys.
		c.Client(1).Run("SET used v")
		if _, err := importBackup(c, protected, importer.Merge, false); !strings.Contains(fmt.Sprint(err), "the source needs a password") {
			t.Errorf("merge into an open cluster with keys = %v, want a refusal", err)
		}
		if _, err := importBackup(c, withDefault("off"), importer.Flush, false); !strings.Contains(fmt.Sprint(err), "only named users") {
			t.Errorf("restore of a backup without a default user = %v, want a refusal", err)
		}
		clustertest.Dialogue(c.Client(1), "MGET k used -> [nil v]")

		if _, err := importBackup(c, protected, importer.Flush, false); err != nil {
			t.Fatal(err)
		}
		clustertest.Dialogue(c.Client(1), "GET k -> -NOAUTH", "AUTH main -> OK", "GET k -> v", "CONFIG SET requirepass newer -> OK")
		if _, err := importBackup(c, protected, importer.Flush, false); err != nil {
			t.Fatal(err)
		}
		clustertest.Dialogue(c.Client(1), "AUTH main -> -WRONGPASS", "AUTH newer -> OK")
	})
}

func TestRefusedSourceChangesNeitherKeysNorSettings(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		good := map[string]string{"timeout": "500"}
		damaged := fileWith(profile.Profile{Settings: good})
		damaged[len(damaged)-1]++
		for cause, file := range map[string][]byte{
			"source's maxmemory-policy": fileWith(profile.Profile{Settings: map[string]string{"timeout": "500", "maxmemory-policy": "newest"}}),
			"source's unheard-of":       fileWith(profile.Profile{Settings: map[string]string{"unheard-of": "1"}}),
			"source's requirepass":      fileWith(profile.Profile{Settings: map[string]string{"requirepass": "x"}}),
			"source's maxclients":       fileWith(profile.Profile{Settings: map[string]string{"maxclients": "1"}}),
			"source's user shop":        fileWith(profile.Profile{Settings: good, Users: map[string][]string{"shop": {"-@unheard-of"}}}),
			"checksum is wrong":         damaged,
		} {
			if _, err := importWithSettings(c, file); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("import error = %v, want %q", err, cause)
			}
			clustertest.Dialogue(c.Client(1), "DBSIZE -> #0", "CONFIG GET timeout -> [timeout 0]")
		}
	})
}
