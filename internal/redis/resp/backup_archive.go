// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
)

// This file connects package archive to the server. LATERAL.ARCHIVE takes an archive.Request as
// JSON, and forwards it to other hosts where needed. A host's reply is "+" followed by the answer,
// or "-" followed by an error message.

func (s *Server) openArchive() {
	if s.config.Archive != nil {
		s.archive = archive.New(archive.Config{Host: *s.config.Archive, Dir: s.config.SaveDir, BackupDir: s.config.BackupDir, Log: s.log,
			Write: s.writeBackup, Finished: s.saver.endBackup})
	}
}

// writeBackup writes a snapshot of all databases to a writer, and returns the numbers of keys and
// function libraries.
func (s *Server) writeBackup(ctx context.Context, to io.Writer) (keys, libraries int, err error) {
	if s.isWitness() {
		return 0, 0, errors.New("this host is a witness, and has no data")
	}
	if s.isLight() {
		return 0, 0, cache.ErrLight
	}
	// Write only one snapshot at a time, because each retains the old versions of keys written
	// meanwhile.
	select {
	case s.sending <- struct{}{}:
		defer func() { <-s.sending }()
	case <-ctx.Done():
		return 0, 0, context.Cause(ctx)
	}
	s.saver.beginBackup()
	snapshot, err := s.backupSnapshot(ctx)
	if err != nil {
		return 0, 0, err
	}
	defer snapshot.Close()
	plan, err := snapshot.Plan(ctx, backup.Options{})
	if err != nil {
		return 0, 0, err
	}
	return plan.Keys, len(snapshot.Libraries), snapshot.Write(ctx, to, backup.Options{}, plan)
}

func runArchive(c *client, args [][]byte) error {
	var r archive.Request
	malformed := json.Unmarshal(args[1], &r)
	switch {
	case c.server.archive == nil:
		return errNoBackups
	case c.server.isLight():
		return cache.ErrLight
	case malformed != nil:
		return command.ErrSyntax
	}
	defer beginLongCommand(c)()
	answer, err := c.server.routeArchive(c.server.stopped, r)
	if err != nil {
		return finishLongCommand(c, "", err)
	}
	c.out.Bytes(answer)
	return nil
}

func (s *Server) routeArchive(ctx context.Context, r archive.Request) ([]byte, error) {
	switch {
	case r.Action == archive.List, r.Action == archive.Delete:
		return json.Marshal(s.gatherListings(ctx, r))
	case r.Node == 0:
		return s.archive.Answer(ctx, r)
	}
	for _, reply := range s.askArchives(ctx, r) {
		return archiveAnswer(reply.Text)
	}
	return nil, s.noAnswerError()
}

// lightHostArchiveReply is a light host's reply to an archive request. Light hosts keep no backups,
// so listings omit them.
const lightHostArchiveReply = "-this host is light"

var errNoAnswer = errors.New("the host has not answered")

func (s *Server) noAnswerError() error {
	if s.checkRole() != nil {
		return errors.New("it sends its backups only to hosts with all keys; run the command on such a host")
	}
	return errNoAnswer
}

func (s *Server) askArchives(ctx context.Context, r archive.Request) []bus.Reply {
	ctx, cancel := context.WithTimeout(ctx, peerReplyTimeout)
	defer cancel()
	text, _ := json.Marshal(r)                                             // cannot fail: r was decoded from JSON
	replies, _ := s.config.Bus.Ask(ctx, r.Node, verbArchive, string(text)) // the callers notice a missing reply
	return replies
}

func archiveAnswer(reply string) ([]byte, error) {
	switch {
	case reply == "":
		return nil, errNoAnswer
	case reply[0] != '+':
		return nil, errors.New(reply[1:])
	}
	return []byte(reply[1:]), nil
}

// gatherListings returns the backup listings of all hosts, starting with this host. A host that
// holds data but did not reply gets a listing with an error.
func (s *Server) gatherListings(ctx context.Context, r archive.Request) (listings []archive.Listing) {
	own := bus.Reply{Host: s.config.Archive.Name, Text: s.localArchiveReply(ctx, r)}
	for _, reply := range append([]bus.Reply{own}, s.askArchives(ctx, r)...) {
		if reply.Text == lightHostArchiveReply {
			continue
		}
		l := archive.Listing{Host: hostOf(reply.Host)}
		answer, err := archiveAnswer(reply.Text)
		if err == nil {
			err = json.Unmarshal(answer, &l)
		}
		if err != nil {
			l.Error = err.Error()
		}
		listings = append(listings, l)
	}
	// Report the hosts that did not reply. Witnesses have no backups.
	for _, h := range cmp.Or(s.nodeStatus().Order, new(cache.OrderStatus)).Hosts {
		name := hostOf(h.Name)
		answered := slices.ContainsFunc(listings, func(l archive.Listing) bool { return l.Host == name })
		if !answered && !h.Witness {
			listings = append(listings, archive.Listing{Host: name, Error: s.noAnswerError().Error()})
		}
	}
	return listings
}

func hostOf(node string) string {
	host, _, _ := strings.Cut(node, "/")
	return host
}

// answerArchive handles an archive request from another host. It returns "" for a request that it
// cannot or must not serve.
func (s *Server) answerArchive(text string) (reply string) {
	var r archive.Request
	err := json.Unmarshal([]byte(text), &r)
	if err != nil || s.archive == nil || !slices.Contains([]archive.Action{archive.List, archive.Read, archive.Delete}, r.Action) {
		return ""
	}
	return s.localArchiveReply(s.stopped, r)
}

func (s *Server) localArchiveReply(ctx context.Context, r archive.Request) string {
	answer, err := s.archive.Answer(ctx, r)
	if err != nil {
		return "-" + err.Error()
	}
	return "+" + string(answer)
}
