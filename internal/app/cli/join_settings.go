// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
	"lateral/internal/app/service"
	"lateral/internal/base/cache"
	"lateral/internal/redis/setting"
)

const joinedHeader = "# lateral join has copied these settings from the other hosts. Flags, variables and a redis.conf override them.\n"

func (m *localMember) joinedPath() string {
	return filepath.Join(filepath.Dir(m.path), service.JoinedFile)
}

// alignSettings gives a host that has just entered its cluster the flags that all hosts must share, and lists the
// other flags that differ. The host learns of these flags only over its links, and reads them only at its start,
// so this restarts the server once more. It returns the server's status afterwards.
func (m *localMember) alignSettings(ctx context.Context, s *console.Streams, st *cache.Status) *cache.Status {
	if len(st.Profiles) == 0 {
		return st
	}
	adopted, differences := setting.CompareAtJoin(st.Profiles[0], st.Profiles[1:])
	if len(adopted) > 0 {
		m.status, m.change = *st, pendingChange{restart: true}
		restarted, err := m.apply(ctx, s, func() error { return m.writeJoined(adopted) })
		if err != nil {
			// The host has joined all the same, and runs with its own flags.
			s.Err.Printf("This host could not adopt the cluster's settings %s.\n", strings.Join(slices.Sorted(maps.Keys(adopted)), ", "))
			s.Err.Problem(console.ProblemOf(err))
		}
		if restarted && err == nil {
			if now, linked := m.awaitStatus(ctx, linkTimeout, func(now *cache.Status) bool { return len(peersOf(now)) > 0 }); linked {
				st = now
			}
		}
	}
	if len(differences) > 0 {
		s.Err.Printf("These settings differ from the other hosts'. To change them, edit this host's flags (with the package, /etc/lateral/flags), and restart it:\n")
	}
	for _, difference := range differences {
		s.Err.Printf("    %s\n", console.Escape(difference))
	}
	return st
}

// writeJoined adds settings to the host's service.JoinedFile.
func (m *localMember) writeJoined(settings map[string]string) error {
	path := m.joinedPath()
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = []byte(joinedHeader), nil
	}
	if err == nil {
		err = m.change.saveOriginal(path)
	}
	if err != nil {
		return err
	}
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		lines = append(lines, name+" "+redisconf.Quote(settings[name]))
	}
	m.change.addMessage("Wrote the cluster's settings to %s: %s.", path, console.Escape(strings.Join(lines, ", ")))
	return writeConfig(path, []byte(strings.TrimRight(string(text), "\n")+"\n"+strings.Join(lines, "\n")+"\n"))
}
