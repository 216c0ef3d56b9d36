// SPDX-License-Identifier: Apache-2.0

// Package loopback runs a cluster of services as child processes on this machine, with loopback
// addresses in place of hosts. lateral demo and lateral bench use it.
package loopback

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"lateral/ccf/stock"
	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/inspect"
)

// stockPorts are the TCP ports in Open-Xchange's stock cache.ccf files.
var stockPorts = []int{57461, 57462, 58849}

// A Site is a set of simulated hosts and the processes that run on them.
type Site struct {
	Dir      string
	keep     bool
	Cluster  string
	Hosts    []*Host
	Procs    []*Proc      // New creates two per host: groupware, then admindaemon
	portLock net.Listener // listens on lockPort
	notes    []string

	Cable  *Cable             // nil unless created by NewPair
	detach context.CancelFunc // stops the cable
}

// New creates a site with two Open-Xchange hosts, and writes their files and a secret to a temporary directory.
// If keep is set, Close does not remove the files.
func New(keep bool) (s *Site, err error) {
	s = &Site{keep: keep, Cluster: "demo-" + strconv.Itoa(os.Getpid())}
	if s.Dir, err = os.MkdirTemp(ShortTemp(), "lateral-demo-"); err != nil {
		return nil, err
	}
	made := s // an error return sets s to nil
	defer func() {
		if err != nil {
			made.Close()
		}
	}()
	s.Hosts = []*Host{{Name: "oxgw01", Addr: "127.77.0.1"}, {Name: "oxgw02", Addr: "127.77.0.2"}}
	if err := s.choosePorts(); err != nil {
		return nil, err
	}
	key := secret.Text([]secret.Secret{secret.New()}, time.Now())
	for _, h := range s.Hosts {
		h.Dir = filepath.Join(s.Dir, h.Name)
		h.Runtime = h.Dir
		for _, service := range stock.Services {
			if err := s.Write(h, service); err != nil {
				return nil, err
			}
			if err := os.WriteFile(filepath.Join(h.Dir, service, "cluster.secret"), []byte(key), 0o600); err != nil {
				return nil, err
			}
			s.Procs = append(s.Procs, &Proc{Host: h, Service: service})
		}
	}
	return s, nil
}

// ShortTemp returns the directory for temporary files, or /tmp if that path is too long. The path
// of a unix socket is limited to 103 bytes.
func ShortTemp() string {
	if dir := os.TempDir(); len(dir) <= 50 {
		return dir
	}
	return "/tmp"
}

// choosePorts sets the hosts' port offsets. It prefers the ports of the stock files, and shifts all
// ports in steps of 200 if any is taken.
func (s *Site) choosePorts() error {
	if !assignable(s.Hosts[1].Addr) { // only Linux has all of 127.0.0.0/8
		for i, h := range s.Hosts {
			h.Addr, h.portOffset = "127.0.0.1", 10*i
		}
		s.notes = append(s.notes, "this system has one loopback address: the hosts share it, with ports 10 apart")
	}
	for shift := 0; shift <= 6000; shift += 200 {
		busy, err := s.reservePorts(shift)
		if err != nil {
			if shift == 0 {
				s.notes = append(s.notes, "the usual ports are not free here: "+busy)
			}
			continue
		}
		for _, h := range s.Hosts {
			h.portOffset += shift
		}
		if shift > 0 {
			s.notes = append(s.notes, fmt.Sprintf("ports are the usual ones plus %d", shift))
		}
		return nil
	}
	return &console.Problem{Saw: "no free TCP ports for two hosts on loopback", Why: "57461, 57462 and 58849 are taken, and so are thirty alternatives for each",
		Do: "ss -tlnp shows which processes use them"}
}

// assignable reports whether a socket can be bound to addr on this machine.
func assignable(addr string) bool {
	ln, err := net.Listen("tcp", net.JoinHostPort(addr, "0"))
	if err == nil {
		ln.Close()
	}
	return err == nil
}

// lockPort serves as a lock on a set of ports. A site listens on it, shifted by the same offset as
// its other ports, until the site is closed. Otherwise two sites that start at the same time could
// find the same ports free.
const lockPort = 57460

// reservePorts checks whether all of the site's ports are free when they are shifted by the given
// amount, and if so locks them through lockPort. Otherwise it returns the first address that is in
// use, with the error.
func (s *Site) reservePorts(shift int) (busy string, err error) {
	try := func(h *Host, port int) (net.Listener, error) {
		busy = net.JoinHostPort(h.Addr, strconv.Itoa(port+h.portOffset+shift))
		return net.Listen("tcp", busy)
	}
	claim, err := try(s.Hosts[0], lockPort)
	if err != nil {
		return busy, err
	}
	for _, h := range s.Hosts {
		for _, p := range stockPorts {
			ln, err := try(h, p)
			if err != nil {
				claim.Close()
				return busy, err
			}
			ln.Close()
		}
	}
	s.portLock = claim
	return "", nil
}

var listenerPort = regexp.MustCompile(`(?m)^(jcs\.auxiliary\.(\w+)\.attributes\.)TcpListenerPort=(\d+)$`)

// Write writes the stock files of a service, modified to listen on the host's address and to use
// multicast on loopback only.
func (s *Site) Write(h *Host, service string) error {
	dir := filepath.Join(h.Dir, service)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, f := range stock.Files(service) {
		text := listenerPort.ReplaceAllStringFunc(string(f.Data), func(line string) string {
			m := listenerPort.FindStringSubmatch(line)
			port, _ := strconv.Atoi(m[3]) // the pattern matches only digits
			return fmt.Sprintf("%[1]sTcpListenerPort=%[2]d\n%[1]sTcpListenerHost=%[3]s\n%[1]sInterface=%[4]s\n%[1]sClusterName=%[5]s",
				m[1], port+h.portOffset, h.Addr, LoopbackName(), s.Cluster)
		})
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(f.Name)), []byte(text), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// LoopbackName is the name of the loopback interface, such as lo or lo0.
func LoopbackName() string {
	all, _ := net.Interfaces() // on an error, the service reports a better message
	for _, i := range all {
		if i.Flags&net.FlagLoopback != 0 {
			return i.Name
		}
	}
	return "lo"
}

// Describe returns a description of the hosts and their addresses, for the user.
func (s *Site) Describe() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Cluster %s: ", s.Cluster)
	for i, h := range s.Hosts {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%s is %s", h.Name, h.Addr)
	}
	fmt.Fprintf(&b, "; multicast on %s alone.", LoopbackName())
	for _, n := range s.notes {
		b.WriteString("\nNote: " + n + ".")
	}
	return b.String()
}

// clients returns clients of all running services.
func (s *Site) clients() (all []*web.Client) {
	for _, h := range s.Hosts {
		cs, _ := web.Discover(h.Runtime) // there may be no service yet
		all = append(all, cs...)
	}
	return all
}

// Report asks all services about the mesh.
func (s *Site) Report(ctx context.Context) *inspect.Report {
	return inspect.Survey(ctx, s.clients(), len(s.Procs))
}

// Close stops the processes, and removes the files unless they are to be kept.
func (s *Site) Close() error {
	// The nodes use the cable until they have stopped, so plug it in first and stop it last.
	if s.Cable != nil {
		s.Cable.Plug()
		defer s.Cable.running.Wait()
		defer s.detach()
	}
	for _, p := range s.Procs {
		p.terminate()
	}
	for _, p := range s.Procs {
		p.wait()
	}
	if s.portLock != nil {
		s.portLock.Close()
	}
	if s.keep {
		fmt.Fprintln(os.Stderr, "files and logs are kept in", s.Dir)
		return nil
	}
	return os.RemoveAll(s.Dir)
}
