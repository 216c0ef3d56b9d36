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

	"lateral/ccf"
)

// SettingName is that of the shared setting.
const SettingName = "tier"

// A Stage says how far the keys are in the tier; see the package comment.
type Stage string

// The stages.
const (
	Off       Stage = "off"
	Copying   Stage = "copying"
	On        Stage = "on"
	Returning Stage = "returning"
)

// A Setting is the tier of a cluster.
type Setting struct {
	Stage  Stage  `json:"stage"`
	Server Server `json:"server,omitzero"`
	// Owner is stored in the tier too, so that another address can be known to lead to the same keys.
	Owner string `json:"owner,omitempty"`
	// Auxiliary is its name in the ccf file that the setting comes from, or "".
	Auxiliary string `json:"auxiliary,omitempty"`
	// Regions says which regions have the tier, and under "" whether the others do. Without it, all ordered ones do.
	Regions map[string]bool `json:"regions,omitempty"`
	// Since is when lateral tier on has emptied the prefix, in ms, or 0. A value that was sent before then may arrive later, and does not count.
	Since int64 `json:"since,omitempty"`
	// Began is the version time of lateral tier on, or 0. An earlier flush, which files may still have, does not cover the keys of --merge.
	Began uint64 `json:"began,omitempty"`
	// Forced says that Returning gives up the keys of the masters that fail, and those for which memory has no room.
	Forced bool `json:"forced,omitempty"`
	// Undone says why Returning has gone back to On.
	Undone string `json:"undone,omitempty"`
}

// A Server says how the hosts reach the tier. The passwords and CA take the place of the files that Remote names.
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
	text, _ := json.Marshal(s) // it has only texts and numbers
	return string(text)
}

// Covers reports whether an ordered region has the tier.
func (s Setting) Covers(region string) bool {
	covered, named := s.Regions[region]
	return s.Stage != Off && (s.Regions == nil || covered || (!named && s.Regions[""]))
}

const maxPrefix = 64

// Check fails for what no server can be reached by.
func (s Server) Check() error {
	if len(s.Servers) == 0 {
		return errors.New("no server is named")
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
		return errors.New("a time is negative")
	}
	return nil
}

// Equal ignores the lines of a file.
func (s Server) Equal(other Server) bool {
	s.Where, other.Where = nil, nil
	return reflect.DeepEqual(s, other)
}

// Name is equal for hosts that use the same keys.
func (s Server) Name() string { return s.KeyPrefix + "/" + strconv.Itoa(s.Database) }
