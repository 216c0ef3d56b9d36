// SPDX-License-Identifier: Apache-2.0

// Package archiveclient is the client of package archive: it finds the restore points of all hosts through the local
// service, and makes an RDB file of one.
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

	"lateral/cache"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/respclient"
)

// A Client uses a trusted connection with a service.
type Client struct {
	Conn    *respclient.Conn
	TempDir string // "": the system's
	// PassBytes is how much flushed data is put into memory at a time, or an eighth of it if that is more; 64 MiB.
	PassBytes int64
	// Export writes the databases of a data directory as an RDB file.
	Export func(ctx context.Context, dir string, to io.Writer) error
	// Progress is called often with what is being done, and Note with what an operator should know.
	Progress, Note func(text string)
}

// An Entry is a restore point with the hosts that have it.
type Entry struct {
	archive.Summary
	Hosts []string `json:"hosts"`

	copies []hostCopy // the best first
}

type hostCopy struct {
	archive.Point
	host *archive.Listing
	node cache.NodeID // 0 is the local one
}

// Ask sends a request, and returns the answer.
func Ask(conn *respclient.Conn, r archive.Request) (string, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return "", err
	}
	reply, err := conn.Do("LATERAL.ARCHIVE", string(text))
	switch {
	case respclient.Is(err, "ERR unknown command"):
		return "", errors.New("the service runs an earlier build; restart it")
	case err != nil:
		return "", errors.New(strings.TrimPrefix(err.Error(), "ERR "))
	}
	return reply.Text, nil
}

// askAll returns the listing of the local host first.
func (c *Client) askAll(r archive.Request) (listings []archive.Listing, err error) {
	text, err := Ask(c.Conn, r)
	if err == nil {
		err = json.Unmarshal([]byte(text), &listings)
	}
	return listings, err
}

// List returns the points of all hosts, the latest first. The notes say what may be missing.
func (c *Client) List() (entries []Entry, notes []string, err error) {
	listings, err := c.askAll(archive.Request{Action: archive.List})
	copies := map[string][]hostCopy{}
	for i, l := range listings {
		if l.Error != "" {
			notes = append(notes, "what "+l.Host+" has is not listed: "+l.Error)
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

// entryOf leaves out the copies that have less than another.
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

// Match returns the entry with a name, or else those whose names begin with it.
func Match(entries []Entry, name string) (matches []Entry) {
	for _, e := range entries {
		if e.Name == name {
			return []Entry{e}
		}
		if strings.HasPrefix(e.Name, name) {
			matches = append(matches, e)
		}
	}
	return matches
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

// Policy returns what happens by default to the keys that the cluster has.
func (e *Entry) Policy() importer.Policy {
	switch {
	case e.Kind == archive.Partition: // it has only the changed keys
		return importer.Merge
	case e.Kind.IsSetAside(): // it may never have been this cluster's data
		return importer.Refuse
	}
	return importer.Flush
}

// Regions returns those that the point replaces; nil stands for all.
func (e *Entry) Regions() []string { return e.copies[0].Regions }
