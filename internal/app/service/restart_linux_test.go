// SPDX-License-Identifier: Apache-2.0

package service

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lateral/internal/app/redisconf"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/resp/handover"
	"lateral/internal/redis/setting"
)

// A fakeStore imitates systemd's file descriptor store.
type fakeStore struct {
	mu  sync.Mutex
	fds map[string]int
}

func newFakeStore(t *testing.T) *fakeStore {
	path := filepath.Join(t.TempDir(), "n")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("FDSTORE", "8")
	s := &fakeStore{fds: map[string]int{}}
	var serving sync.WaitGroup
	serving.Go(func() {
		text, control := make([]byte, 4096), make([]byte, 64)
		for {
			n, size, _, _, err := conn.ReadMsgUnix(text, control)
			if err != nil {
				return
			}
			s.handle(string(text[:n]), control[:size])
		}
	})
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
		for _, fd := range s.fds {
			unix.Close(fd)
		}
	})
	return s
}

func (s *fakeStore) handle(text string, control []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(control); len(messages) > 0 {
		fds, _ = unix.ParseUnixRights(&messages[0])
	}
	switch verb, name, _ := strings.Cut(text, "\nFDNAME="); verb {
	case "FDSTORE=1":
		s.fds[name] = fds[0]
	case "FDSTOREREMOVE=1":
		unix.Close(s.fds[name])
		delete(s.fds, name)
	case "BARRIER=1":
		unix.Close(fds[0])
	}
}

// start simulates a process start: it empties the store, and returns the sockets that the new process receives.
func (s *fakeStore) start(t *testing.T) *storedSockets {
	t.Helper()
	if err := syncFDStore(); err != nil {
		t.Fatal(err)
	}
	var files []*os.File
	var names []string
	s.mu.Lock()
	for name, fd := range s.fds {
		copied, _ := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		files, names = append(files, os.NewFile(uintptr(copied), name)), append(names, name)
	}
	s.mu.Unlock()
	t.Cleanup(func() { closeFiles(files) })
	t.Setenv("LISTEN_PID", fmt.Sprint(os.Getpid()))
	t.Setenv("LISTEN_FDNAMES", strings.Join(names, ":"))
	if err := EmptyStore(); err != nil {
		t.Fatal(err)
	}
	sockets, _ := takeStored(files, slog.New(slog.DiscardHandler))
	return sockets
}

func connectedPair(t *testing.T, ln net.Listener) (client, server net.Conn) {
	t.Helper()
	client, err := net.Dial(ln.Addr().Network(), ln.Addr().String())
	if err == nil {
		t.Cleanup(func() { client.Close() })
		server, err = ln.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	return client, server
}

// storeConnections puts the server ends of count connections into the store, and returns the client ends.
func storeConnections(t *testing.T, count int) (clients []net.Conn) {
	ln := listening(t, "tcp", "127.0.0.1:0")
	h := resp.Handover{State: &handover.State{LastID: uint64(count)}}
	for i := range count {
		client, server := connectedPair(t, ln)
		clients, h.Conns = append(clients, client), append(h.Conns, server)
		h.Clients = append(h.Clients, handover.Client{ID: uint64(i + 1), Password: make([]byte, sha256.Size)})
	}
	if err := storeClients(filepath.Join(t.TempDir(), "k"), h); err != nil {
		t.Fatal(err)
	}
	return clients
}

func TestClientsPassThroughTheStore(t *testing.T) {
	store := newFakeStore(t)
	clients := storeConnections(t, 260) // more descriptors than fit in one message
	const reset = 3
	clients[reset].(*net.TCPConn).SetLinger(0)
	clients[reset].Close()
	bundle := store.start(t).take(clientsName)
	h, err := loadClients(bundle)
	if err != nil || len(h.Conns) < len(clients)-1 {
		t.Fatalf("loadClients = %d clients, %v; want all except the reset client", len(h.Conns), err)
	}
	for i, conn := range h.Conns {
		fmt.Fprint(conn, h.Clients[i].ID, " ", conn.RemoteAddr().String())
		conn.Close()
	}
	for i, client := range clients {
		got, err := io.ReadAll(client)
		if want := fmt.Sprint(i+1, " ", client.LocalAddr()); i != reset && string(got) != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	if again, err := loadClients(bundle); again.State != nil || err != nil {
		t.Errorf("a second process gets %d clients, %v", len(again.Conns), err)
	}
}

func TestFailedStartClosesClients(t *testing.T) {
	store := newFakeStore(t)
	client := storeConnections(t, 1)[0]
	store.start(t).closeUnused(&Options{}, nil)
	if _, err := client.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the client reads %v, want EOF", err)
	}
}

func TestUnknownStateClosesClients(t *testing.T) {
	client, server := connectedPair(t, listening(t, "tcp", "127.0.0.1:0"))
	state, err := newMemoryFile("state")
	if err != nil {
		t.Fatal(err)
	}
	state.WriteString("lateral clients 2\n{}")
	files := []*os.File{state, passed(t, server, "client")}
	bundle, err := bundleDescriptors(filepath.Join(t.TempDir(), "k"), files)
	if err != nil {
		t.Fatal(err)
	}
	defer bundle.Close()
	closeFiles(files)
	server.Close()
	received := passed(t, bundle, clientsName)
	defer received.Close()
	if _, err := loadClients(received); !errors.Is(err, handover.ErrVersion) {
		t.Errorf("loadClients = %v, want ErrVersion", err)
	}
	if _, err := client.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the client reads %v, want EOF", err)
	}
}

func TestStoredListeners(t *testing.T) {
	store := newFakeStore(t)
	a := address{network: "unix", target: filepath.Join(t.TempDir(), "s")}
	o := &Options{}
	o.redis = &redisconf.Settings{Values: setting.NewValues()}
	start := func() (*storedSockets, net.Listener) {
		sockets := store.start(t)
		sockets.closeUnused(o, []address{a})
		ln, err := sockets.listen(o, a)
		if err != nil {
			t.Fatal(err)
		}
		return sockets, ln
	}
	// restart returns a client that has connected while no process ran.
	restart := func(sockets *storedSockets, ln net.Listener) net.Conn {
		sockets.keepSocketFiles()
		ln.Close()
		client, err := net.Dial("unix", a.target)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		return client
	}
	waiting := restart(start())
	sockets, ln := start()
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(conn, conn.LocalAddr())
	conn.Close()
	if got, _ := io.ReadAll(waiting); string(got) != a.target {
		t.Errorf("the client has reached %q, want %q", got, a.target)
	}

	restart(sockets, ln)
	o.redis.Set(setting.SocketMode, setting.Value{Number: 0o660})
	sockets, ln = start()
	if st, err := os.Stat(a.target); err != nil || st.Mode().Perm() != 0o660 {
		t.Errorf("after a change of the mode: %v, %v; want mode 0660", st, err)
	}

	sockets.release()
	ln.Close()
	if left := store.start(t).received; len(left) > 0 || isSocketFile(a.target) {
		t.Errorf("a stop leaves %v, or the file", left)
	}
}
