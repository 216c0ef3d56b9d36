// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strconv"

	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/storage/vfs"
)

// Limits for the file.
const (
	maxFileBytes = 16 << 20           // enough for maxPeers Java nodes with a thousand regions each
	maxAddrs     = 8                  // as many as discovery keeps for one member
	maxIDs       = 8                  // as many processes in a row may crash before all peers have linked with one
	maxText      = 3*mesh.MaxName + 2 // host/service.endpoint
)

// A file is the content of SERVICE.ENDPOINT.peers in the state directory, which is JSON. Later releases
// may add fields.
type file struct {
	scope
	// Host and IPs identify the machine. IPs holds its own addresses on its links.
	Host string   `json:"host"`
	IPs  []string `json:"ips"`
	// IDs holds the endpoint's latest member IDs, the newest last. A process that crashes soon after its
	// start may not have told every peer about its predecessor, so one ID is not enough.
	IDs   []mesh.Word `json:"ids,omitempty"`
	Peers []record    `json:"peers"`
}

// A scope holds the settings that decide which nodes discovery finds.
type scope struct {
	Cluster string `json:"cluster"`
	Group   string `json:"group"`
}

// Path returns the file in which an endpoint remembers its peers.
func Path(stateDir, service, endpoint string) string {
	return filepath.Join(stateDir, nodeenv.FileName(service)+"."+nodeenv.FileName(endpoint)+".peers")
}

// decodeFile parses and checks the content of a file.
func decodeFile(text []byte) (f file, err error) {
	if err := json.Unmarshal(textfmt.Decode(text), &f); err != nil {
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
		len(r.Addrs) <= maxAddrs && len(r.Via) <= maxAddrs && !slices.ContainsFunc(r.Addrs, badAddr)
}

// load reads the peers of the previous process. An unusable file is no reason not to start, because
// discovery normally finds the peers anyway.
func (k *Keeper) load() []record {
	if k.path == "" {
		return nil
	}
	f, err := readFile(k.e.Process.FS, k.path)
	if f.scope == k.scope {
		k.ownIDs = latestIDs(f.IDs) // whatever the machine is called now, it has the directory of those processes
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		k.log.Warn("cannot read the remembered peers; only discovery can find them", "file", k.path, "error", err)
		k.unreadable = fmt.Sprintf("%s: %v", k.path, err)
		return nil
	case f.scope != k.scope:
		k.log.Info("ignoring the remembered peers, because ClusterName or the discovery group has changed", "file", k.path)
	// A machine may get a new name or a new address. A file with neither in common was copied.
	case f.Host != k.e.Process.Host && !slices.ContainsFunc(f.IPs, k.e.Process.HasIP):
		k.log.Info("ignoring the remembered peers, because they are another machine's", "file", k.path, "host", mesh.Clean(f.Host, mesh.MaxName))
	default:
		k.formerHost, k.formerIPs = f.Host, f.IPs
		k.ownIPs = slices.DeleteFunc(slices.Clone(f.IPs), func(ip string) bool { return !k.e.Process.HasIP(ip) })
		for i := range f.Peers {
			r := &f.Peers[i]
			r.followSwap(f.IPs, k.e.Process.HasIP)
			if len(r.Via) == 0 && !r.isOnLoopback() {
				r.Via = f.IPs
			}
		}
		return f.Peers
	}
	return nil
}

func latestIDs(ids []mesh.Word) []mesh.Word { return ids[max(0, len(ids)-maxIDs):] }

func (r *record) isOnLoopback() bool {
	return len(r.Addrs) > 0 && netconn.IP(r.Addrs[0]).IsLoopback()
}

// disownIfClone drops the inherited peers if the node that wrote the file is still running at its old address.
// This host is then a clone that has kept its name, rather than a host that has moved.
func (k *Keeper) disownIfClone(ctx context.Context) {
	if slices.ContainsFunc(k.formerIPs, k.e.Process.HasIP) {
		return
	}
	for _, ip := range k.formerIPs {
		if !k.e.Process.InNetworkOf(ip) {
			continue // the peers of that network are not dialled anyway
		}
		addr := net.JoinHostPort(ip, strconv.Itoa(k.e.Discoverer.Port()))
		if found, _ := k.askWho(ctx, addr); found.Matches(k.scope.Cluster, k.scope.Group, k.e.Mesh.Name()) {
			k.log.Info("ignoring the remembered peers, because the node that stored them is running elsewhere", "file", k.path, "addr", addr)
			k.update(func() { k.book.remove(func(p *peer) bool { return p.inherited }) })
			return
		}
	}
}

// followSwap handles a peer whose address this host has taken over, as happens when containers start in
// another order. The peer has then probably got one of this host's former IP addresses.
func (r *record) followSwap(formerIPs []string, isOwn func(ip string) bool) {
	if len(r.Addrs) == 0 || r.Java != "" {
		return
	}
	host, port, _ := net.SplitHostPort(r.Addrs[0])
	if netconn.IP(r.Addrs[0]).IsLoopback() || slices.Contains(formerIPs, host) || !isOwn(host) {
		return
	}
	for _, ip := range formerIPs {
		if addr := net.JoinHostPort(ip, port); netconn.IP(addr).IsValid() && !isOwn(ip) && len(r.Addrs) < maxAddrs {
			r.Addrs = append(r.Addrs, addr)
		}
	}
}

// Unreadable returns why the file could not be read at startup, or "".
func (k *Keeper) Unreadable() string {
	if k == nil {
		return ""
	}
	return k.unreadable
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
	text, err := json.MarshalIndent(file{k.scope, k.e.Process.Host, k.ownIPs, k.ownIDs, k.book.records()}, "", "\t")
	k.book.dirty = false
	k.mu.Unlock()
	// A directory that only holds peers is created on demand. The node's own state directory is not: if it
	// has vanished, its volume is probably missing.
	if err == nil && k.e.Process.StateDir == "" {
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
