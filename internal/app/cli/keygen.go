// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/cluster/secret"
)

type keygenCmd struct {
	File string `arg:"" optional:"" default:"cluster.secret" help:"File that holds the cluster's secrets."`
	Add  bool   `xor:"step" help:"Add a new secret, which is accepted but not yet active."`
	Turn bool   `xor:"step" help:"Activate the file's last secret, which --add has appended. The other secrets stay valid."`
	Drop bool   `xor:"step" help:"Remove all secrets but the active one."`
	Show bool   `xor:"step" help:"Print the fingerprints of the file's secrets."`
}

func (*keygenCmd) Help() string {
	return `For a new cluster, lateral invite creates the secret and passes it to the other hosts.

keygen writes a new 256-bit secret to FILE, readable by its owner only; in
/etc/lateral, root makes the user lateral its owner. An existing file is not
overwritten. Running nodes reload the file when it changes. Copy it to every host.
A service uses the file in LATERAL_SECRET_FILE, else cluster.secret in the directory
of its cache.ccf, else /etc/lateral/cluster.secret.

To add a secret to a running cluster without losing its data, restart host by
host twice: first with LATERAL_ALLOW_UNAUTHENTICATED=true, then without it.

lateral rotate replaces the secret of a running cluster. To replace it through the
files instead, run three steps (--add, --turn, --drop), and copy the file to all nodes
after each step. The last step reconnects links.

Examples:

  lateral keygen /etc/lateral/cluster.secret
  lateral keygen --add /etc/lateral/cluster.secret
  lateral keygen --turn /etc/lateral/cluster.secret
  lateral keygen --drop /etc/lateral/cluster.secret`
}

const addingSteps = `Copy it to every host, with its owner and mode. A service finds cluster.secret in the directory
of its cache.ccf and in /etc/lateral; for another place, set LATERAL_SECRET_FILE=%s.
If the cluster is running, keep its data this way (docs/jcs/security.md):
  1. set LATERAL_ALLOW_UNAUTHENTICATED=true, and restart host by host;
  2. remove that variable, and restart host by host again.
`

func (c *keygenCmd) Run(_ context.Context, s *console.Streams) error {
	// Without a flag, create a new file. The flags work on an existing file.
	if !c.Add && !c.Turn && !c.Drop && !c.Show {
		k, err := secret.Create(c.File, time.Now())
		if errors.Is(err, fs.ErrExist) {
			return &console.Problem{Saw: c.File + " already exists", Why: "hosts that use it would be disconnected from the cluster", Do: "choose another file; or replace the secret with lateral rotate", Err: err}
		}
		if err != nil {
			return err
		}
		s.Out.Printf("%s: a new cluster secret, fingerprint %s\n", c.File, k.Fingerprint())
		s.Err.Printf(addingSteps, absolute(c.File))
		return chownToServiceUser(c.File)
	}
	user := secret.Me()
	// The file must normally belong to the current user. Root may edit the file of the service's
	// user, and the owner stays the same.
	if user == 0 {
		user = secret.Owner
	}
	list, err := user.Read(c.File)
	if err != nil {
		return err
	}
	// The first secret in the file is the active one, and the last is the newest.
	last := len(list) - 1
	switch {
	case c.Show:
		printSecrets(s.Out, c.File, list)
		return nil
	case c.Add:
		list = append(list, secret.New())
	case last == 0:
		return &console.Problem{Saw: c.File + " has one secret", Why: "there is no other secret to activate or drop", Do: "begin with: lateral keygen --add " + c.File}
	case c.Turn:
		list = append([]secret.Secret{list[last]}, list[:last]...)
	default:
		list = list[:1]
	}
	if err := secret.Replace(c.File, list, time.Now()); err != nil {
		return fmt.Errorf("%s is unchanged: %w", c.File, err)
	}
	printSecrets(s.Out, c.File, list)
	return nil
}

func absolute(path string) string {
	abs, err := filepath.Abs(path)
	if err != nil {
		return path
	}
	return abs
}

// chownToServiceUser hands a file that root has created in the package's configuration directory to
// the user of the packaged services. It does nothing for other files.
func chownToServiceUser(path string) error {
	owner := preflight.OwnerFor(absolute(path))
	if owner == nil || os.Geteuid() != 0 {
		return nil
	}
	if err := os.Lchown(path, owner.UID, owner.GID); err != nil {
		return &console.Problem{Saw: err.Error(), Why: "the service cannot read the secret", Do: "chown " + owner.Name + " " + path, Err: err}
	}
	return nil
}

// printSecrets prints the fingerprint of each secret. The first secret is the active one, which the
// node uses to authenticate to its peers.
func printSecrets(s *console.Screen, file string, list []secret.Secret) {
	for i, k := range list {
		role := "sends"
		if i > 0 {
			role = "valid"
		}
		s.Printf("%s: %s %s\n", file, k.Fingerprint(), role)
	}
}
