// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// The limits of one client's prefixes.
const (
	maxPrefixes = 1 << 10 // limits their number, because each new prefix is compared with all of them
	// limits their total size, because one prefix may be as long as any argument
	maxPrefixBytes = 1 << 20
)

// A trackState holds a client's CLIENT TRACKING options. All fields are zero unless on is set.
type trackState struct {
	on bool
	trackMode
	prefixes      []string // the key prefixes of BCAST mode
	optIn, optOut bool     // never both, and not with broadcast

	// excepted is set if CLIENT CACHING has reversed the default of optIn or optOut for the next
	// command.
	excepted     bool
	justExcepted bool // the current command is the CLIENT CACHING that set excepted
}

// cachesNextRead reports whether the client may cache the next command's result, so that its keys
// must be tracked.
func (s *trackState) cachesNextRead() bool {
	switch {
	case s.broadcast:
		return false
	case s.optIn:
		return s.excepted
	}
	return !s.excepted
}

// afterCommand resets CLIENT CACHING after the command that it applied to.
func (s *trackState) afterCommand() {
	s.excepted = s.justExcepted
	s.justExcepted = false
}

func (s *trackState) forgetCaching() { s.excepted, s.justExcepted = false, false }

// redirectID is what CLIENT GETREDIR answers: -1 without tracking, 0 without a redirection.
func (s *trackState) redirectID() int64 {
	if !s.on {
		return -1
	}
	return int64(s.redirect)
}

func (c *client) stopTracking() {
	c.server.tracking.remove(c)
	c.track = trackState{}
}

func runClientTracking(c *client, args [][]byte) error {
	next, err := parseTracking(c, args[1:])
	switch {
	case err != nil:
		return err
	case wire.IsWord(args[0], "off"):
		c.stopTracking()
		c.out.OK()
		return nil
	case !wire.IsWord(args[0], "on"):
		return command.ErrSyntax
	}
	if err := c.track.checkChange(&next); err != nil {
		return err
	}

	// BCAST without a prefix covers all keys, which the empty prefix represents.
	added := next.prefixes
	if next.broadcast && len(added)+len(c.track.prefixes) == 0 {
		added = []string{""}
	}
	next.prefixes = slices.Concat(c.track.prefixes, added)
	next.on = true
	c.track = next
	if err := c.server.tracking.add(c, next.trackMode, added); err != nil {
		c.stopTracking()
		return err
	}
	c.out.OK()
	return nil
}

func parseTracking(c *client, args [][]byte) (s trackState, err error) {
	for i := 0; i < len(args); i++ {
		switch word, hasValue := args[i], i+1 < len(args); {
		case wire.IsWord(word, "redirect") && hasValue:
			i++
			err = s.parseRedirect(c, args[i])
		case wire.IsWord(word, "bcast"):
			s.broadcast = true
		case wire.IsWord(word, "optin"):
			s.optIn = true
		case wire.IsWord(word, "optout"):
			s.optOut = true
		case wire.IsWord(word, "noloop"):
			s.noLoop = true
		case wire.IsWord(word, "prefix") && hasValue && len(s.prefixes) <= maxPrefixes:
			i++
			s.prefixes = append(s.prefixes, string(args[i]))
		default:
			err = command.ErrSyntax
		}
		if err != nil {
			return s, err
		}
	}
	return s, nil
}

func (s *trackState) parseRedirect(c *client, arg []byte) error {
	id, ok := wire.ParseInt(arg)
	switch {
	case !ok || id < 0:
		return command.ErrInteger
	case s.redirect != 0:
		return wire.Error("ERR A client can only redirect to a single other client")
	case c.server.client(uint64(id)) == nil:
		return wire.Error("ERR The client ID you want redirect to does not exist")
	case uint64(id) != c.id:
		s.redirect = uint64(id)
	}
	return nil
}

// checkChange returns an error if next is not a valid set of options, or the client cannot switch
// to it from its current options.
func (s *trackState) checkChange(next *trackState) error {
	const first = " before disabling tracking for this client, and then re-enabling it with a different mode."
	switch {
	case len(next.prefixes) > 0 && !next.broadcast:
		return wire.Error("ERR PREFIX option requires BCAST mode to be enabled")
	case s.on && s.broadcast != next.broadcast:
		return wire.Error("ERR You can't switch BCAST mode on/off" + first)
	case next.broadcast && (next.optIn || next.optOut):
		return wire.Error("ERR OPTIN and OPTOUT are not compatible with BCAST")
	case next.optIn && next.optOut:
		return wire.Error("ERR You can't specify both OPTIN mode and OPTOUT mode")
	case next.optIn && s.optOut, next.optOut && s.optIn:
		return wire.Error("ERR You can't switch OPTIN/OPTOUT mode" + first)
	}
	return checkPrefixes(s.prefixes, next.prefixes)
}

func checkPrefixes(existing, added []string) error {
	if len(existing)+len(added) > maxPrefixes || totalLength(existing)+totalLength(added) > maxPrefixBytes {
		return wire.OverLimit("a client may have at most %d prefixes, with %d MiB in total", maxPrefixes, maxPrefixBytes>>20)
	}
	const overlaps = "ERR Prefix '%.64s' overlaps with %s prefix '%.64s'. Prefixes for a single client must not overlap."
	for i, p := range added {
		for _, q := range existing {
			if overlap(p, q) {
				return wire.Error(fmt.Sprintf(overlaps, p, "an existing", q))
			}
		}
		for _, q := range added[i+1:] {
			if overlap(p, q) {
				return wire.Error(fmt.Sprintf(overlaps, p, "another provided", q))
			}
		}
	}
	return nil
}

func overlap(p, q string) bool { return strings.HasPrefix(p, q) || strings.HasPrefix(q, p) }

func totalLength(names []string) (n int) {
	for _, name := range names {
		n += len(name)
	}
	return n
}

func runClientGetRedir(c *client, _ [][]byte) error {
	c.out.Int(c.track.redirectID())
	return nil
}

func runClientCaching(c *client, args [][]byte) error {
	s := &c.track
	yes, no := wire.IsWord(args[0], "yes"), wire.IsWord(args[0], "no")
	switch {
	case !s.optIn && !s.optOut:
		return wire.Error("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	case yes && !s.optIn:
		return wire.Error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	case no && !s.optOut:
		return wire.Error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	case !yes && !no:
		return command.ErrSyntax
	}
	s.excepted, s.justExcepted = true, true
	c.out.OK()
	return nil
}

func runClientTrackingInfo(c *client, _ [][]byte) error {
	s := &c.track
	var flags []string
	add := func(set bool, name string) {
		if set {
			flags = append(flags, name)
		}
	}
	add(!s.on, "off")
	add(s.on, "on")
	add(s.broadcast, "bcast")
	add(s.optIn, "optin")
	add(s.optIn && s.excepted, "caching-yes")
	add(s.optOut, "optout")
	add(s.optOut && s.excepted, "caching-no")
	add(s.noLoop, "noloop")
	add(s.redirect != 0 && c.server.client(s.redirect) == nil, "broken_redirect")
	c.out.Map(3)
	c.out.Bulk("flags")
	c.out.Set(len(flags))
	for _, flag := range flags {
		c.out.Bulk(flag)
	}
	c.out.Bulk("redirect")
	c.out.Int(s.redirectID())
	c.out.Bulk("prefixes")
	c.out.Bulks(s.prefixes)
	return nil
}
