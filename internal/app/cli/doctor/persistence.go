// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"os"
	"runtime"

	"lateral/internal/app/cli/preflight"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/inspect"
)

// persistence returns the check of the state directories, for the running services and for the
// services whose flags are known.
func persistence(running []cache.Status, services ...preflight.Service) doctor.Check {
	return doctor.Check{Name: "persistence", Run: func(context.Context) (out []doctor.Finding) {
		for _, v := range services {
			out = append(out, startFindings(v.State)...)
		}
		for i := range running {
			st := &running[i]
			if st.Persistence == nil {
				continue
			}
			found := directoryFindings(st.Service, st.Persistence)
			if len(found) == 0 {
				found = []doctor.Finding{{Saw: st.Service + ": " + inspect.PersistenceText(st.Persistence, st.Now)}}
			}
			out = append(out, found...)
		}
		return out
	}}
}

// directoryFindings checks the permissions of a service's data directory. It
// finds nothing if this user cannot access the directory.
func directoryFindings(service string, p *cache.PersistenceStatus) (out []doctor.Finding) {
	info, err := os.Stat(p.Dir)
	if err != nil {
		return nil
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 && runtime.GOOS != "windows" {
		out = append(out, doctor.Finding{Severity: doctor.Warning, Saw: fmt.Sprintf("%s: %s has the mode %04o", service, p.Dir, mode),
			Why: "other users may be able to read or replace the data, including sessions", Run: []string{"chmod 700 " + textfmt.ShellQuote(p.Dir)},
			Do: "find out what has changed the mode; the service resets it at each start"})
	}
	return out
}
