// SPDX-License-Identifier: Apache-2.0

// Package archiveclient is the client for package archive. It lists the restore points of all hosts
// through the local service, and converts a restore point to an RDB file.
package archiveclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/respclient"
)

// A Client accesses restore points over a trusted connection to a service.
type Client struct {
	Conn    *respclient.Conn
	TempDir string // "" means the system's temporary directory
	// PassBytes is how much flushed data is loaded into memory per pass. The default is 64 MiB.
	// There are at most eight passes, so larger data uses more.
	PassBytes int64
	// Export writes the databases of a data directory as an RDB file.
	Export func(ctx context.Context, dir string, to io.Writer) error
	// Progress is called frequently with the current activity. Note is called with messages that
	// the operator should see.
	Progress, Note func(text string)
}

// An Entry is a restore point with the hosts that have it.
type Entry struct {
	archive.Summary
	Hosts []string `json:"hosts"`

	copies []hostCopy // equally complete copies, starting with the local host's if it has one
}

type hostCopy struct {
	archive.Point
	host *archive.Listing
	node cache.NodeID // 0 means the local node
}

// Ask sends a request to the service's Archive, and returns the reply.
func Ask(conn *respclient.Conn, r archive.Request) (string, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return "", err
	}
	reply, err := conn.Do("LATERAL.ARCHIVE", string(text))
	if err != nil {
		return "", errors.New(strings.TrimPrefix(err.Error(), "ERR "))
	}
	return reply.Text, nil
}

// askAll sends a request to all hosts, and returns their listings with the local host's first.
func (c *Client) askAll(r archive.Request) (listings []archive.Listing, err error) {
	text, err := Ask(c.Conn, r)
	if err == nil {
		err = json.Unmarshal([]byte(text), &listings)
	}
	return listings, err
}

// List returns the restore points of all hosts, newest first. The notes explain what may be
// missing.
func (c *Client) List() (entries []Entry, notes []string, err error) {
	listings, err := c.askAll(archive.Request{Action: archive.List})
	copies := map[string][]hostCopy{}
	for i, l := range listings {
		if l.Error != "" {
			notes = append(notes, "the restore points of "+l.Host+" are not listed: "+l.Error)
		}
		if l.Note != "" {
			notes = append(notes, l.Host+" "+l.Note)
		}
		if i == 0 {
			l.Node = 0
		}
		for _, p := range l.Points {
			copies[p.Name] = append(copies[p.Name], hostCopy{p, &l, l.Node})
		}
	}
	for _, all := range copies {
		entries = append(entries, entryOf(all))
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(b.Name, a.Name)) })
	return entries, notes, err
}

// entryOf merges the hosts' copies of one restore point into an Entry. It keeps only the most
// complete copies: those with the most flushed regions and the fewest caveats.
func entryOf(copies []hostCopy) Entry {
	compare := func(a, b hostCopy) int {
		return cmp.Or(cmp.Compare(len(b.Flushes), len(a.Flushes)), cmp.Compare(len(a.Caveats), len(b.Caveats)))
	}
	best := slices.MinFunc(copies, compare)
	e := Entry{Summary: best.Summary}
	for _, h := range copies {
		if compare(h, best) == 0 {
			e.copies, e.Hosts = append(e.copies, h), append(e.Hosts, h.host.Host)
		}
	}
	slices.Sort(e.Hosts)
	return e
}

// Match returns the entry with exactly this name or, if there is none, all entries whose names
// start with it. An entry from another cluster must be named in full, so one that only starts with
// the name is returned in foreign instead.
func Match(entries []Entry, name string) (matches, foreign []Entry) {
	for _, e := range entries {
		switch {
		case e.Name == name:
			return []Entry{e}, nil
		case !strings.HasPrefix(e.Name, name):
		case e.Foreign:
			foreign = append(foreign, e)
		default:
			matches = append(matches, e)
		}
	}
	return matches, foreign
}

// Origin describes which cluster a foreign entry comes from, for use in a sentence.
func (e *Entry) Origin() string {
	if e.Cluster == "" {
		return "made before " + strings.Join(e.Hosts, ", ") + " joined or left a cluster"
	}
	return "made in another cluster, " + e.Cluster
}

// Delete deletes a point on all linked hosts.
func (c *Client) Delete(e *Entry) error {
	listings, err := c.askAll(archive.Request{Action: archive.Delete, Name: e.Name})
	for _, l := range listings {
		switch {
		case l.Error == "":
		case slices.Contains(e.Hosts, l.Host):
			err = errors.Join(err, fmt.Errorf("%s may still have it: %s", l.Host, l.Error))
		case e.Kind == archive.Flush:
			c.Note(l.Host + " may keep it until it expires: " + l.Error)
		}
	}
	return err
}

// Regions returns the regions that restoring the point replaces. nil means all.
func (e *Entry) Regions() []string { return e.copies[0].Regions }
