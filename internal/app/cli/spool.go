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

// Where lateral import and lateral restore keep data until it is loaded.

// spoolDir returns the directory of --temp-dir if that is given, and "" for the system's. In most containers the
// system's is small and counts as their memory, so there the state directory of a running service takes its place.
func spoolDir(ctx context.Context, given string, services *inspect.Selector) (dir string) {
	if given != "" || !sysinfo.InMemory(os.TempDir()) {
		return given
	}
	running, _ := services.Services(services.Service) // the connection that follows reports an error
	for _, a := range inspect.Ask(ctx, running) {
		if p := a.Status.Persistence; p != nil && len(service.DataFiles(p.Dir)) > 0 {
			dir = filepath.Dir(p.Dir)
		}
	}
	return dir
}

// spool copies a stream into a file, because a source is checked whole before it is loaded.
func spool(dir string, in io.Reader) (*os.File, error) {
	if f, isFile := in.(*os.File); isFile && term.IsTerminal(int(f.Fd())) {
		return nil, &console.Problem{Saw: "standard input is a terminal", Do: "name a file, or redirect the input; kubectl exec needs -i without -t"}
	}
	file, err := importer.Spool(dir, "lateral-import", func(to io.Writer) error {
		_, err := io.Copy(to, in)
		return err
	})
	if err != nil {
		return nil, &importer.Error{Err: err, Do: "name a directory with room for the data with --temp-dir"}
	}
	return file, nil
}
