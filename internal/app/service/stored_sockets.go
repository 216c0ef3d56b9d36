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

	"lateral/internal/cluster/netconn"
	"lateral/internal/redis/resp"
)

// The sockets for Redis clients outlive the process in systemd's file descriptor store. The
// listeners are in the store for as long as the service runs, so after a crash new connections wait
// instead of being refused. Client connections are added only for a restart (restart.go).
//
// A new process empties the store first. If it then fails to start, the sockets close when it
// exits, so no client is left waiting for a service that systemd restarts over and over.

// These are the names of descriptors in systemd's store. Future releases must keep removing every
// name that starts with storedPrefix.
const (
	storedPrefix   = "lateral-stored-"
	listenerPrefix = storedPrefix + "listener-"
	clientsName    = storedPrefix + "clients"
)

// EmptyStore removes from systemd's store the sockets that an earlier process has left there, so
// that this process holds the only copies.
func EmptyStore() error {
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return nil
	}
	names := strings.Split(os.Getenv("LISTEN_FDNAMES"), ":")
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, storedPrefix) })
	if len(names) == 0 {
		return nil
	}
	return removeFromFDStore(names...)
}

// storedSockets tracks the descriptors received from systemd's store, and the listeners that this
// process has put there.
type storedSockets struct {
	log      *slog.Logger
	received map[string]*os.File     // by name, until they are used or closed
	stored   map[string]net.Listener // by name
}

// takeStored separates the descriptors that come from the store from those that come from socket
// activation.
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

// listenerName returns the name of a listener in the store. It is a hash of the address and its
// access settings, so a stored listener is not reused after any of them has changed.
func (o *Options) listenerName(a address) string {
	var access resp.Access
	if a.isSocket() {
		access, _ = o.socketAccess() // Resolve has already checked for errors
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %q %o %d", a.network, a.target, access.Mode, access.Group))
	return fmt.Sprintf("%s%x", listenerPrefix, sum[:8])
}

// closeUnused closes the received descriptors that the current settings do not use, since a new
// listener may need the same port.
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

// take removes a received descriptor from s and returns it, or returns nil if there is none with
// that name.
func (s *storedSockets) take(name string) *os.File {
	f := s.received[name]
	delete(s.received, name)
	return f
}

// listen returns the previous process's listener for an address, or else opens a new one. It adds
// the listener to systemd's store, if that is available.
func (s *storedSockets) listen(o *Options, a address) (ln net.Listener, err error) {
	name := o.listenerName(a)
	if f := s.take(name); f != nil {
		ln, err = listenerOf(f)
		if local, ok := ln.(*net.UnixListener); ok {
			ln = &netconn.UnixListener{UnixListener: local, Path: a.target}
		}
	} else {
		ln, err = o.listenAt(a)
	}
	if err != nil || !hasFDStore() {
		return ln, err
	}
	if err := addToFDStore(name, ln.(syscall.Conn)); err != nil {
		s.log.Warn("systemd does not keep a listener, so a restart refuses connections", "addr", a.target, "error", err)
		return ln, nil
	}
	s.stored[name] = ln
	return ln, nil
}

// release removes the listeners from the store, so that new connections are refused once this
// process closes them.
func (s *storedSockets) release() {
	if len(s.stored) == 0 {
		return
	}
	if err := removeFromFDStore(slices.Collect(maps.Keys(s.stored))...); err != nil {
		s.log.Warn("systemd keeps the listeners open until the unit has stopped", "error", err)
	}
	clear(s.stored)
}

// keepSocketFiles keeps the files of the stored Unix listeners from being deleted on close, because
// the next process continues to use them.
func (s *storedSockets) keepSocketFiles() {
	for _, ln := range s.stored {
		if local, ok := ln.(interface{ SetUnlinkOnClose(bool) }); ok {
			local.SetUnlinkOnClose(false)
		}
	}
}
