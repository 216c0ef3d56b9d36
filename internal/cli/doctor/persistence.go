// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/cli/preflight"
	"lateral/internal/console"
	"lateral/internal/doctor"
	"lateral/internal/health"
	"lateral/internal/host"
	"lateral/internal/inspect"
)

// logRoom is how much the log of a busy service grows beyond the size of its data before a snapshot replaces it.
const logRoom = 64 << 20

// persistence checks the state directories of running services, and of those with known flags.
func persistence(running []cache.Status, services ...preflight.Service) doctor.Check {
	return doctor.Check{Name: "persistence", Run: func(context.Context) (out []doctor.Finding) {
		for _, v := range services {
			out = append(out, startFindings(v.State)...)
		}
		for i := range running {
			st := &running[i]
			found := unequalPersist(st)
			if st.Persistence != nil {
				found = slices.Concat(storeFindings(st), directoryFindings(st.Service, st.Persistence), found)
			}
			if st.Persistence != nil && len(found) == 0 {
				found = []doctor.Finding{{Saw: st.Service + ": " + inspect.PersistenceText(st.Persistence, st.Now)}}
			}
			out = append(out, found...)
		}
		return out
	}}
}

// storeFindings are what a service reports itself.
func storeFindings(st *cache.Status) (out []doctor.Finding) {
	p := st.Persistence
	for _, problem := range p.Problems {
		out = append(out, doctor.OfFault(cache.Fault{Kind: cache.FaultDisk, Text: st.Service + ": " + problem}))
	}
	for _, warning := range p.Warnings {
		f := doctor.Finding{Severity: doctor.Warning, Saw: st.Service + ": " + warning}
		missing := slices.IndexFunc(p.Missing, func(name string) bool { return strings.HasSuffix(warning, " "+name) })
		switch {
		case missing >= 0:
			f.Why = "it did not start in time after all nodes had stopped, and its files may have newer data"
			f.Do = "start it, and its data is merged; if it is gone for good, on each host:\n    lateral forget " + quoted(p.Missing[missing])
		case host.InMemory(p.Dir) && strings.HasPrefix(warning, p.Dir):
			f.Why = "the data outlasts a restart of the service, but not one of the host"
			f.Do = "stop the service, move " + quoted(p.Dir) + " into a directory on a disk, and start it with that as --state-dir"
		default:
			f.Why = "the service has started without a part of its files"
			f.Do = "check the disk and the configuration, and remove the files that were set aside; this warning ends with the next restart"
		}
		out = append(out, f)
	}
	return out
}

// directoryFindings are about the mode and the free space of the directory, if this user can see it.
func directoryFindings(service string, p *cache.PersistenceStatus) (out []doctor.Finding) {
	info, err := os.Stat(p.Dir)
	if err != nil {
		return nil
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 && runtime.GOOS != "windows" {
		out = append(out, doctor.Finding{Severity: doctor.Warning, Saw: fmt.Sprintf("%s: %s has the mode %04o", service, p.Dir, mode),
			Why: "other users may be able to read or replace the data, sessions too", Run: []string{"chmod 700 " + quoted(p.Dir)},
			Do: "find out what has changed the mode; the service resets it at each start"})
	}
	need := 2*p.Bytes + logRoom
	if free, known := freeBytes(p.Dir); known && free < uint64(need) {
		out = append(out, doctor.Finding{Severity: doctor.Warning, Saw: fmt.Sprintf("%s: %s has %s free", service, p.Dir, console.Bytes(int64(free))),
			Why: fmt.Sprintf("the log and the next snapshot may need %s; on a full disk changes stay in memory only", console.Bytes(need)),
			Do:  "see what fills the file system: df -h " + quoted(p.Dir) + "\nor choose another with --state-dir"})
	}
	return out
}

// unequalPersist finds the peers that keep a shared region on disk while the service does not, or the reverse.
func unequalPersist(st *cache.Status) (out []doctor.Finding) {
	regions := map[string][]string{} // by the description of the two nodes
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			for _, d := range l.Differences {
				if d.Key != health.PersistKey {
					continue
				}
				text := fmt.Sprintf("Persist is %s in %s, and %s in %s/%s", d.Here.Value, st.Service, d.There.Value, l.To.Host, l.To.Service)
				regions[text] = append(regions[text], d.Region)
			}
		}
	}
	for _, text := range slices.Sorted(maps.Keys(regions)) {
		out = append(out, doctor.Finding{Severity: doctor.Warning, Saw: text, Details: []string{"regions: " + strings.Join(regions[text], ", ")},
			Why: "after a stop of all nodes, the one without it serves empty regions if it starts first, and what only it has received is lost",
			Do:  "give all nodes the same value, in the ccf or with --persist, and restart those that changed one at a time"})
	}
	return out
}
