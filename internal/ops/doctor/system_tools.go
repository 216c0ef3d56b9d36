// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The supported network managers. The one in use determines where a remedy must be saved to become
// permanent.
const (
	netManager = "NetworkManager"
	networkd   = "systemd-networkd"
	ifupdown   = "ifupdown"
)

// systemTools records which programs configure this machine's network and packet filter, so that
// remedies can use their syntax. With the zero value, remedies are written for ifupdown and
// iptables.
type systemTools struct {
	network string // netManager, networkd or ifupdown; "" if unknown
	// file returns the systemd-networkd .network file of the interface with the given index, or ""
	// if there is none.
	file func(int) string
	// filters returns the packet filters, and false if they cannot be read without root.
	filters func() (packetFilters, bool)
}

// findTools detects the network manager from the files below root, which is "/" except in tests.
func findTools(ctx context.Context, root string) systemTools {
	there := func(path string) bool { _, err := os.Stat(filepath.Join(root, path)); return err == nil }
	t := systemTools{file: func(index int) string {
		text, _ := os.ReadFile(filepath.Join(root, "run/systemd/netif/links", fmt.Sprint(index)))
		return networkFile(string(text))
	}}
	switch {
	case there("run/NetworkManager"):
		t.network = netManager
	case there("run/systemd/netif/links"):
		t.network = networkd
	case there("etc/network/interfaces"):
		t.network = ifupdown
	}
	t.filters = func() (packetFilters, bool) { return findFilters(ctx, root) }
	return t
}

// networkFile extracts the path of the .network file from systemd-networkd's state file for a link.
func networkFile(state string) string {
	for line := range strings.Lines(state) {
		if f, ok := strings.CutPrefix(strings.TrimSpace(line), "NETWORK_FILE="); ok {
			return f
		}
	}
	return ""
}

// commandOutput runs a read-only command in the C locale and returns its standard output. It
// returns an error if the program is missing or fails.
func commandOutput(ctx context.Context, name string, args ...string) (string, error) {
	path, err := exec.LookPath(name)
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.Output()
	return string(out), err
}
