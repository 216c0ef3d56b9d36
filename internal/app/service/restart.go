// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"os/signal"
	"path/filepath"

	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/resp/handover"
)

// During a restart under systemd, the connections of Redis clients are passed to the next process.
// They are stored as one bundle of descriptors (see fdstore_linux.go): first an in-memory file with
// the clients' state, and then their sockets, in the same order as in that file.

// A restartSignal distinguishes a restart from a stop. The systemd units set
// RestartKillSignal=SIGINT.
type restartSignal chan os.Signal

func watchRestartSignal() restartSignal {
	r := make(restartSignal, 1)
	if hasFDStore() {
		signal.Notify(r, os.Interrupt)
	}
	return r
}

// received reports whether the restart signal has arrived, and stops watching for it.
func (r restartSignal) received() bool {
	// Stop also waits until a signal that is in the middle of being delivered has reached the
	// channel.
	signal.Stop(r)
	return len(r) > 0
}

// prepareStop must be called before the RESP API stops. For a restart, it tells the server to keep
// the clients' connections open. The returned function must be called after the node has stopped,
// and passes the connections to systemd.
func (v *service) prepareStop(restarts bool) (finish func()) {
	api := v.resp.Load()
	if !restarts || api == nil {
		v.sockets.release()
		return func() {}
	}
	v.sockets.keepSocketFiles()
	api.ParkClients()
	return func() {
		h := api.HandOver()
		if err := storeClients(filepath.Join(v.options.RuntimeDir, v.options.Service+".keep"), h); err != nil {
			v.log.Warn("RESP clients closed: they could not be passed to the next process", "clients", len(h.Conns), "error", err)
			return
		}
		v.log.Info("RESP clients wait for the next process", "clients", len(h.Conns))
	}
}

// storeClients passes the clients' state and connections to systemd, and closes this process's
// descriptors for them. path is the temporary socket path for bundleDescriptors.
func storeClients(path string, h resp.Handover) error {
	state, err := newMemoryFile(clientsName)
	files := []*os.File{state}
	defer func() { closeFiles(files) }()
	for _, conn := range h.Conns {
		f, failure := rawsock.Export(conn)
		files, err = append(files, f), errors.Join(err, failure)
	}
	if err != nil {
		return err
	}
	if err := handover.Write(state, h.State); err != nil {
		return err
	}
	bundle, err := bundleDescriptors(path, files)
	if err != nil {
		return err
	}
	defer bundle.Close()
	if err := addToFDStore(clientsName, bundle); err != nil {
		return err
	}
	return syncFDStore()
}

// resumedClients returns the clients that the previous process has passed on, if there are any that
// this process can serve.
func (v *service) resumedClients() resp.Handover {
	bundle := v.sockets.take(clientsName)
	if bundle == nil {
		return resp.Handover{}
	}
	defer bundle.Close()
	if v.loadsRedisData.Load() { // resumed clients would see partly imported data
		return resp.Handover{}
	}
	h, err := loadClients(bundle)
	if err != nil {
		v.log.Warn("RESP clients of the previous process closed", "error", err)
	}
	return h
}

// loadClients reads the clients' state and connections from a bundle. If it fails, it closes all
// the connections.
func loadClients(bundle *os.File) (resp.Handover, error) {
	files, err := unbundleDescriptors(bundle)
	if len(files) == 0 {
		return resp.Handover{}, err
	}
	defer closeFiles(files)
	state, err := handover.Read(io.NewSectionReader(files[0], 0, math.MaxInt64))
	if err != nil {
		return resp.Handover{}, err
	}
	sockets, clients := files[1:], state.Clients
	if len(sockets) != len(clients) {
		return resp.Handover{}, fmt.Errorf("there are %d sockets for %d clients", len(sockets), len(clients))
	}
	h := resp.Handover{State: state}
	state.Clients = nil
	for i, f := range sockets {
		conn, err := net.FileConn(f)
		f.Close() // close it at once, or each client would occupy an extra descriptor
		if err == nil && conn.RemoteAddr() == nil {
			conn.Close() // the client has reset the connection
		} else if err == nil {
			h.Clients, h.Conns = append(h.Clients, clients[i]), append(h.Conns, conn)
		}
	}
	return h, nil
}

// closeFiles closes all files, ignoring those that are nil or already closed.
func closeFiles(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}
