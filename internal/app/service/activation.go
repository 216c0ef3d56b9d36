// SPDX-License-Identifier: Apache-2.0

package service

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coreos/go-systemd/v22/activation"

	"lateral/internal/app/console"
)

// inheritedListeners holds the listeners that systemd has passed to the process (socket
// activation), by address. systemd keeps its own copies open, so closing one neither refuses
// connections nor removes a socket file.
type inheritedListeners map[string]net.Listener

// inherit takes over the file descriptors that systemd has passed: those from its descriptor store,
// and those from socket activation.
func (v *service) inherit() (err error) {
	var activated []*os.File
	v.sockets, activated = takeStored(activation.Files(true), v.log)
	v.inherited, err = v.options.adoptSockets(activated)
	return err
}

// adoptSockets turns the sockets from systemd's socket activation into listeners, assigns each to
// an API, and closes the files.
//
// A socket belongs to the flag that has its address. Any other socket is added to --http if its
// name is "http", and otherwise to --resp. After Resolve the flags thus hold the sockets' actual
// addresses, which determine whether a password is required.
func (o *Options) adoptSockets(files []*os.File) (inheritedListeners, error) {
	all := inheritedListeners{}
	o.HTTP, o.Resp = slices.Clone(o.HTTP), slices.Clone(o.Resp)
	for _, f := range files {
		ln, err := listenerOf(f)
		if err != nil {
			return nil, &console.Problem{Saw: "systemd socket " + f.Name() + ": " + err.Error(), Why: "the service accepts only sockets that listen for stream connections",
				Do: "use ListenStream= in the socket unit, without Accept=yes", Err: err}
		}
		addr := ln.Addr().String()
		all[addr] = ln
		o.activated = append(o.activated, ln.Addr())
		claimed := matchFlag("--http", o.HTTP, ln.Addr()) || matchFlag("--resp", o.Resp, ln.Addr())
		switch {
		case claimed, o.Metrics != "" && matchFlag("--metrics", []string{o.Metrics}, ln.Addr()):
		case f.Name() == "http":
			o.HTTP = append(o.HTTP, addr)
		default:
			o.Resp = append(o.Resp, addr)
		}
	}
	return all, nil
}

// matchFlag reports whether one of a flag's values refers to the socket, and replaces that value
// with the socket's address. A URL is not replaced, because it may also carry a password and the
// choice of TLS. Resolve handles it later.
func matchFlag(flag string, values []string, socket net.Addr) bool {
	i := slices.IndexFunc(values, func(value string) bool {
		a, err := parseAddress(flag, value)
		return err == nil && sameAddress(a.target, socket)
	})
	if i >= 0 && !strings.Contains(values[i], "://") {
		values[i] = socket.String()
	}
	return i >= 0
}

func listenerOf(f *os.File) (net.Listener, error) {
	defer f.Close()
	if err := checkListening(f); err != nil {
		return nil, err
	}
	return net.FileListener(f)
}

// sameAddress reports whether a flag's value refers to the address of a socket.
func sameAddress(flag string, addr net.Addr) bool {
	has, isTCP := addr.(*net.TCPAddr)
	if !isTCP {
		named, err := os.Stat(flag)
		bound, err2 := os.Stat(addr.String())
		return filepath.Clean(flag) == addr.String() || err == nil && err2 == nil && os.SameFile(named, bound)
	}
	want, err := net.ResolveTCPAddr("tcp", flag)
	if err != nil || want.Port != has.Port {
		return false
	}
	if want.IP == nil || want.IP.IsUnspecified() {
		return has.IP.IsUnspecified()
	}
	return want.IP.Equal(has.IP)
}

// listen returns the inherited listener for an address, or else opens a new listener.
func (all inheritedListeners) listen(addr string, open func(addr string) (net.Listener, error)) (net.Listener, error) {
	if ln := all[addr]; ln != nil {
		return ln, nil
	}
	return open(addr)
}
