// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strconv"
	"strings"

	"lateral/internal/base/ccf"
)

// SettingName is the name of the shared setting that configures the tier.
const SettingName = "tier"

// A Stage is a step in turning the tier on or off; see the package comment.
type Stage string

// The stages.
const (
	Off       Stage = "off"
	Copying   Stage = "copying"
	On        Stage = "on"
	Returning Stage = "returning"
)

// A Setting is the cluster-wide configuration of the tier.
type Setting struct {
	Stage  Stage  `json:"stage"`
	Server Server `json:"server,omitzero"`
	// Owner is a random ID of the tier's data, which is also stored in Valkey. If a server at
	// another address has the same ID, it holds the same keys.
	Owner string `json:"owner,omitempty"`
	// Auxiliary is the tier's name in the ccf file that the setting comes from, or "".
	Auxiliary string `json:"auxiliary,omitempty"`
	// Regions says which databases use the tier. The entry "" is the default for those that are not
	// listed. If the map is nil, all databases use the tier.
	Regions map[string]bool `json:"regions,omitempty"`
	// Since is when "lateral tier on" deleted all keys under the Valkey key prefix, in Unix ms, or 0.
	// Values written before that time are ignored, since delayed writes from an earlier use of the
	// prefix may still arrive.
	Since int64 `json:"since,omitempty"`
	// Began is the version time at which "lateral tier on" ran, or 0. Flushes from before that
	// time, which the hosts' files may still contain, are not applied to Valkey. They would hide
	// the keys that --merge has adopted.
	Began uint64 `json:"began,omitempty"`
	// Forced lets the tier be turned off with data loss. Keys on failed masters, and keys that do
	// not fit into memory, are discarded.
	Forced bool `json:"forced,omitempty"`
	// Undone says why an attempt to turn the tier off was abandoned, so that the stage went from
	// Returning back to On.
	Undone string `json:"undone,omitempty"`
}

// A Server says how the hosts reach the tier. The passwords and the CA, if set, override the files
// named in Remote.
type Server struct {
	ccf.Remote
	Password         string `json:"password,omitempty"`
	SentinelPassword string `json:"sentinel_password,omitempty"`
	CA               string `json:"ca,omitempty"` // PEM
}

// ParseSetting is the inverse of Setting.Text.
func ParseSetting(text string) (s Setting, err error) {
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return s, err
	}
	switch s.Stage {
	case Off:
		return s, nil
	case Copying, On, Returning:
		return s, s.Server.Check()
	}
	return s, fmt.Errorf("the stage %.40q is unknown", s.Stage)
}

// Text returns the value of the shared setting.
func (s Setting) Text() string {
	text, _ := json.Marshal(s) // cannot fail for strings and numbers
	return string(text)
}

// Covers reports whether the database with the given name uses the tier.
func (s Setting) Covers(region string) bool {
	covered, named := s.Regions[region]
	return s.Stage != Off && (s.Regions == nil || covered || (!named && s.Regions[""]))
}

const maxPrefix = 64

// Check validates the addresses, the key prefix and the timeouts.
func (s Server) Check() error {
	if len(s.Servers) == 0 {
		return errors.New("no server is specified")
	}
	for _, addr := range s.Servers {
		host, port, err := net.SplitHostPort(addr)
		number, _ := strconv.Atoi(port)
		if err != nil || host == "" || number < 1 || number > 65535 {
			return fmt.Errorf("%.100q is not HOST:PORT", addr)
		}
	}
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	if s.KeyPrefix == "" || len(s.KeyPrefix) > maxPrefix || strings.Trim(s.KeyPrefix, allowed) != "" {
		return fmt.Errorf("a prefix has 1 to %d letters, digits, dots, dashes or underscores", maxPrefix)
	}
	if min(s.GetTimeout, s.HeartbeatInterval, s.LinkTimeout) < 0 {
		return errors.New("a duration is negative")
	}
	return nil
}

// Equal reports whether two servers have the same settings, regardless of where in a ccf file they
// were defined.
func (s Server) Equal(other Server) bool {
	s.Where, other.Where = nil, nil
	return reflect.DeepEqual(s, other)
}

// Name identifies the tier by its key prefix and database number, which are equal on hosts that use
// the same keys.
func (s Server) Name() string { return s.KeyPrefix + "/" + strconv.Itoa(s.Database) }
