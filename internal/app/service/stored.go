// SPDX-License-Identifier: Apache-2.0

package service

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"lateral/internal/app/service/fdstore"
	"lateral/internal/redis/resp"
)

// The sockets of Redis clients outlast the process in systemd's store of descriptors. The listeners are there while the
// service serves, so after a crash new connections wait. The connections are added at a restart (restart.go).
//
// A process empties the store before all else. If it then fails to start, the sockets end with it, and no client waits
// for a service that systemd starts again and again.

// The names in the store. Later builds must go on removing all names with the prefix.
const (
	storedPrefix   = "lateral-stored-"
	listenerPrefix = storedPrefix + "listener-"
	clientsName    = storedPrefix + "clients"
)

// EmptyStore makes this process the only holder of the sockets that an earlier one has left with systemd.
func EmptyStore() error {
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return nil
	}
	names := strings.Split(os.Getenv("LISTEN_FDNAMES"), ":")
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, storedPrefix) })
	if len(names) == 0 {
		return nil
	}
	return fdstore.Remove(names...)
}

// storedSockets are those that come from the store, and those that this process has put there.
type storedSockets struct {
	log      *slog.Logger
	received map[string]*os.File     // by name, until they are used or closed
	stored   map[string]net.Listener // by name
}

// takeStored separates the descriptors of the store from those of socket activation.
func takeStored(files []*os.File, log *slog.Logger) (_ *storedSockets, activated []*os.File) {
	s := &storedSockets{log: log, received: map[string]*os.File{}, stored: map[string]net.Listener{}}
	for _, f := range files {
		switch {
		case !strings.HasPrefix(f.Name(), storedPrefix):
			activated = append(activated, f)
		case s.received[f.Name()] != nil:
			f.Close()
		default:
			s.received[f.Name()] = f
		}
	}
	return s, activated
}

// listenerName changes with every setting that limits access to an address.
func (o *Options) listenerName(a address) string {
	var access resp.Access
	if a.isSocket() {
		access, _ = o.socketAccess() // Resolve has checked it
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %q %o %d", a.network, a.target, access.Mode, access.Group))
	return fmt.Sprintf("%s%x", listenerPrefix, sum[:8])
}

// closeUnused closes what the present settings have no use for. A new listener may need its port.
func (s *storedSockets) closeUnused(o *Options, addresses []address) {
	used := map[string]bool{clientsName: len(addresses) > 0}
	for _, a := range addresses {
		used[o.listenerName(a)] = !a.isSocket() || isSocketFile(a.target)
	}
	for name := range s.received {
		if !used[name] {
			s.take(name).Close()
		}
	}
}

func isSocketFile(path string) bool {
	st, err := os.Lstat(path)
	return err == nil && st.Mode()&fs.ModeSocket != 0
}

// take returns a received descriptor once, or nil.
func (s *storedSockets) take(name string) *os.File {
	f := s.received[name]
	delete(s.received, name)
	return f
}

// listen returns the last process's listener of an address, or else a new one, and stores it.
func (s *storedSockets) listen(o *Options, a address) (ln net.Listener, err error) {
	name := o.listenerName(a)
	if f := s.take(name); f != nil {
		ln, err = listenerOf(f)
		if local, ok := ln.(*net.UnixListener); ok {
			ln = resp.UnixListener(local, a.target)
		}
	} else {
		ln, err = o.listenAt(a)
	}
	if err != nil || !fdstore.Available() {
		return ln, err
	}
	if err := fdstore.Add(name, ln.(syscall.Conn)); err != nil {
		s.log.Warn("systemd does not keep a listener, so a restart refuses connections", "addr", a.target, "error", err)
		return ln, nil
	}
	s.stored[name] = ln
	return ln, nil
}

// release takes the listeners out of the store, so that closing them refuses connections.
func (s *storedSockets) release() {
	if len(s.stored) == 0 {
		return
	}
	if err := fdstore.Remove(slices.Collect(maps.Keys(s.stored))...); err != nil {
		s.log.Warn("systemd keeps the listeners open until the unit has stopped", "error", err)
	}
	clear(s.stored)
}

// keepSocketFiles keeps the files of the stored listeners for the next process.
func (s *storedSockets) keepSocketFiles() {
	for _, ln := range s.stored {
		if local, ok := ln.(interface{ SetUnlinkOnClose(bool) }); ok {
			local.SetUnlinkOnClose(false)
		}
	}
}
