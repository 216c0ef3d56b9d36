// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"

	"lateral/internal/cluster/local"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/vfs"
)

// Limits for the file.
const (
	maxFileBytes = 16 << 20           // enough for maxPeers Java nodes with a thousand regions each
	maxAddrs     = 8                  // as many as discovery keeps for one member
	maxText      = 3*mesh.MaxName + 2 // host/service.endpoint
)

// A file is the content of SERVICE.ENDPOINT.peers in the state directory, which is JSON. Later releases
// may add fields.
type file struct {
	scope
	// Host and IPs identify the machine. IPs holds its own addresses on its links.
	Host  string   `json:"host"`
	IPs   []string `json:"ips"`
	Peers []record `json:"peers"`
}

// A scope holds the settings that decide which nodes discovery finds.
type scope struct {
	Cluster    string `json:"cluster"`
	Group      string `json:"group"`
	Interfaces string `json:"interfaces"`
}

// Path returns the file in which an endpoint remembers its peers.
func Path(stateDir, service, endpoint string) string {
	return filepath.Join(stateDir, local.FileName(service)+"."+local.FileName(endpoint)+".peers")
}

// decodeFile parses and checks the content of a file.
func decodeFile(text []byte) (f file, err error) {
	// An editor may have added a byte order mark.
	if err := json.Unmarshal(bytes.TrimPrefix(text, []byte("\xef\xbb\xbf")), &f); err != nil {
		return file{}, fmt.Errorf("it is not JSON in UTF-8: %w", err)
	}
	if len(f.Peers) > maxPeers || len(f.IPs) > maxAddrs {
		return file{}, fmt.Errorf("it lists more than %d peers, or more than %d addresses of this host", maxPeers, maxAddrs)
	}
	for i, r := range f.Peers {
		if !r.isValid() {
			return file{}, fmt.Errorf("peer number %d has an invalid name, address or state", i+1)
		}
	}
	return f, nil
}

func (r *record) isValid() bool {
	badAddr := func(addr string) bool {
		host, _, err := net.SplitHostPort(addr)
		return err != nil || host == "" || mesh.Clean(addr, maxText) != addr
	}
	return r.Name != "" && mesh.Clean(r.Name, maxText) == r.Name && slices.Contains([]state{linked, lost, left}, r.State) &&
		len(r.Addrs) <= maxAddrs && !slices.ContainsFunc(r.Addrs, badAddr)
}

// load reads the peers of the previous process. An unusable file is no reason not to start, because
// discovery normally finds the peers anyway.
func (k *Keeper) load() []record {
	if k.path == "" {
		return nil
	}
	f, err := readFile(k.e.Process.FS, k.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		k.log.Warn("cannot read the remembered peers; only discovery can find them", "file", k.path, "error", err)
		return nil
	case f.scope != k.scope:
		k.log.Info("ignoring the remembered peers, because ClusterName, the discovery group or Interface has changed", "file", k.path)
	// A machine may get a new name or a new address. A file with neither in common was copied.
	case f.Host != k.e.Process.Host && !slices.ContainsFunc(f.IPs, k.e.Process.HasIP):
		k.log.Info("ignoring the remembered peers, because they are another machine's", "file", k.path, "host", mesh.Clean(f.Host, mesh.MaxName))
	default:
		k.ownIPs = slices.DeleteFunc(f.IPs, func(ip string) bool { return !k.e.Process.HasIP(ip) })
		return f.Peers
	}
	return nil
}

func readFile(fsys vfs.FS, path string) (file, error) {
	if size, err := vfs.Size(fsys, path); err == nil && size > maxFileBytes {
		return file{}, fmt.Errorf("it is larger than %d MiB", maxFileBytes>>20)
	}
	text, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return file{}, err
	}
	return decodeFile(text)
}

// save writes the file if the book has changed. It returns false if the write has failed.
func (k *Keeper) save() (ok bool) {
	k.mu.Lock()
	if !k.book.dirty || k.path == "" {
		k.mu.Unlock()
		return true
	}
	text, err := json.MarshalIndent(file{k.scope, k.e.Process.Host, k.ownIPs, k.book.records()}, "", "\t")
	k.book.dirty = false
	k.mu.Unlock()
	if err == nil {
		err = k.e.Process.FS.MkdirAll(filepath.Dir(k.path))
	}
	if err == nil {
		err = vfs.ReplaceFile(k.e.Process.FS, k.path, append(text, '\n'))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil && !k.unsaved {
		k.log.Warn("cannot store the remembered peers, so they are kept only in memory; check the state directory", "file", k.path, "error", err)
	}
	k.unsaved = err != nil
	k.book.dirty = k.book.dirty || k.unsaved
	return err == nil
}
