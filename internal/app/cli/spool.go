// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/term"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/ops/inspect"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/transfer/importer"
)

// lateral import and lateral restore keep data in temporary spool files until it is loaded.

// spoolDir returns the directory for temporary spool files. This is the value of --temp-dir if it
// is set, and otherwise normally "", which selects the system's temporary directory.
//
// If the system's directory is in memory, it is usually small and counts towards the memory limit,
// as in a container. The state directory of a running service is then used instead.
func spoolDir(ctx context.Context, given string, services *inspect.Selector) (dir string) {
	if given != "" || !sysinfo.InMemory(os.TempDir()) {
		return given
	}
	running, _ := services.Services(services.Service) // an error is reported later, when connecting
	for _, a := range inspect.Ask(ctx, running) {
		if p := a.Status.Persistence; p != nil && len(service.DataFiles(p.Dir)) > 0 {
			dir = filepath.Dir(p.Dir)
		}
	}
	return dir
}

// spool copies a stream into a temporary file, because the whole source is checked before it is
// loaded.
func spool(dir string, in io.Reader) (*os.File, error) {
	if f, isFile := in.(*os.File); isFile && term.IsTerminal(int(f.Fd())) {
		return nil, &console.Problem{Saw: "standard input is a terminal", Do: "specify a file, or redirect the input; kubectl exec needs -i without -t"}
	}
	file, err := importer.Spool(dir, "lateral-import", func(to io.Writer) error {
		_, err := io.Copy(to, in)
		return err
	})
	if err != nil {
		return nil, &importer.Error{Err: err, Do: "use --temp-dir to choose a directory with enough free space"}
	}
	return file, nil
}
