// SPDX-License-Identifier: Apache-2.0

package loopback

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/sysinfo"
)

// defaultService is the service name that lateral run uses by default.
const defaultService = "lateral"

// NewPair creates a site with the hosts web1 and web2, connected by a Cable. Their files look as if
// lateral invite and lateral join had written them. port is the port for peers, and must be free.
func NewPair(keep bool, port int) (*Site, error) {
	pid := os.Getpid()
	// The addresses depend on the PID, so that concurrent demos do not collide.
	address := func(n int) string { return fmt.Sprintf("127.%d.%d.%d", 192+pid/256%63, pid%256, n) }
	if !assignable(address(1)) {
		return nil, &console.Problem{Saw: "this system has one loopback address", Why: "the simulated network between the hosts needs four, which Linux provides",
			Do: "run lateral demo without --redis"}
	}
	dir, err := makeDirOnDisk()
	if err != nil {
		return nil, err
	}
	ctx, detach := context.WithCancel(context.Background())
	s := &Site{Dir: dir, keep: keep, Cluster: "shop", Cable: newCable(), detach: detach}
	key := secret.Text([]secret.Secret{secret.New()}, time.Now())
	at := func(addr string) string { return net.JoinHostPort(addr, strconv.Itoa(port)) }
	for i, name := range []string{"web1", "web2"} {
		// Each node listens on a private address but advertises a public address, where the cable
		// listens. All traffic between the nodes thus passes through the cable.
		home, private := filepath.Join(dir, name), address(101+i)
		h := &Host{Name: name, Addr: address(1 + i), Dir: home, Runtime: home}
		settings := []string{"ClusterName=" + s.Cluster, "ClusterSecretFile=cluster.secret", "UdpDiscoveryEnabled=false",
			"TcpListenerHost=" + private, fmt.Sprint("TcpListenerPort=", port), "AdvertiseHost=" + h.Addr}
		if i > 0 {
			settings = append(settings, "InvitedBy="+at(s.Hosts[0].Addr))
		}
		if err := writeInvited(filepath.Join(home, defaultService), key, settings); err != nil {
			return nil, errors.Join(err, s.Close())
		}
		s.Hosts = append(s.Hosts, h)
		s.Procs = append(s.Procs, &Proc{Host: h, Service: defaultService})
		s.Cable.attach(ctx, at(h.Addr), at(private))
	}
	return s, nil
}

// makeDirOnDisk creates a temporary directory. It avoids a file system in memory, which many systems
// use for /tmp, because the hosts would warn that their data does not survive a reboot.
func makeDirOnDisk() (string, error) {
	const pattern, onDisk = "lateral-demo-", "/var/tmp"
	if os.Getenv("TMPDIR") == "" && sysinfo.InMemory(ShortTemp()) && !sysinfo.InMemory(onDisk) {
		if dir, err := os.MkdirTemp(onDisk, pattern); err == nil {
			return dir, nil
		}
	}
	return os.MkdirTemp(ShortTemp(), pattern)
}

func writeInvited(dir, key string, settings []string) error {
	text := invitation.Regions
	for _, setting := range settings {
		text += invitation.Endpoint + setting + "\n"
	}
	return errors.Join(
		os.MkdirAll(dir, 0o700),
		os.WriteFile(filepath.Join(dir, "cache.ccf"), []byte(text), 0o600),
		os.WriteFile(filepath.Join(dir, "cluster.secret"), []byte(key), 0o600))
}
