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

	"lateral/internal/app/service/fdstore"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/resp/handover"
)

// A restart under systemd passes the connections of Redis clients to the next process. They travel in one bundle: first
// a file in memory with their state, and then their sockets in the order of that state.

// A restartSignal tells a restart from a stop. The units have RestartKillSignal=SIGINT, which earlier builds take for a
// stop. They would ignore any other signal but SIGTERM, and be killed after the timeout.
type restartSignal chan os.Signal

func watchRestartSignal() restartSignal {
	r := make(restartSignal, 1)
	if fdstore.Available() {
		signal.Notify(r, os.Interrupt)
	}
	return r
}

// received reports whether the signal has come, and ends the watch.
func (r restartSignal) received() bool {
	signal.Stop(r) // it waits for a signal that another channel has got already
	return len(r) > 0
}

// prepareStop precedes the stop of the RESP API. It returns what has to follow the stop of the node.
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

// storeClients closes this process's descriptors of the connections. path is that of fdstore.Bundle.
func storeClients(path string, h resp.Handover) error {
	state, err := fdstore.MemoryFile(clientsName)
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
	bundle, err := fdstore.Bundle(path, files)
	if err != nil {
		return err
	}
	defer bundle.Close()
	if err := fdstore.Add(clientsName, bundle); err != nil {
		return err
	}
	return fdstore.Sync()
}

// resumedClients returns those of the last process, if it has left any that this one can serve.
func (v *service) resumedClients() resp.Handover {
	bundle := v.sockets.take(clientsName)
	if bundle == nil {
		return resp.Handover{}
	}
	defer bundle.Close()
	if v.loadsRedisData.Load() { // they would see a part of the keys
		return resp.Handover{}
	}
	h, err := loadClients(bundle)
	if err != nil {
		v.log.Warn("RESP clients of the last process closed", "error", err)
	}
	return h
}

// loadClients closes all connections if it fails.
func loadClients(bundle *os.File) (resp.Handover, error) {
	files, err := fdstore.Unbundle(bundle)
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
		f.Close() // at once, or each client would need further descriptors
		if err == nil && conn.RemoteAddr() == nil {
			conn.Close() // the client has reset it
		} else if err == nil {
			h.Clients, h.Conns = append(h.Clients, clients[i]), append(h.Conns, conn)
		}
	}
	return h, nil
}

// closeFiles skips those that are nil or closed.
func closeFiles(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}
