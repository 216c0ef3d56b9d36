// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/respclient"
)

// sentinels asks the Sentinels of a master for its current address.
type sentinels struct {
	name      string
	addresses []string // the Sentinel that is asked comes first
	conn      controlConn
	askedAt   time.Time
}

const (
	sentinelInterval = 250 * time.Millisecond
	sentinelTimeout  = time.Second
)

// locate returns the server to import from. If from is a Sentinel, that is its master, and j.sentinels is set.
func (j *importJob) locate(ctx context.Context, from *Source) (*Source, error) {
	// The credentials are the master's. A Sentinel that needs no password would reject them.
	s := &sentinels{conn: controlConn{source: &Source{Source: passthrough.Source{Address: from.Address, TLS: from.TLS}}}}
	defer s.conn.close()
	info, err := s.conn.do(ctx, "INFO", "server")
	if err != nil && (from.User != "" || from.Password != "") {
		s.conn.close()
		s.conn.source = &Source{Source: from.Source}
		info, err = s.conn.do(ctx, "INFO", "server")
	}
	// Leave any error to the connections that follow, which know the remedies.
	if cmp.Or(info.Field("redis_mode"), info.Field("server_mode")) != "sentinel" {
		if err == nil && from.Master != "" {
			return nil, errorWithRemedy("leave out the path of the URL", "%s is not a Sentinel, so it has no master %.100q", from.Address, from.Master)
		}
		return from, nil
	}
	if err := s.learn(ctx, from.Master); err != nil {
		return nil, err
	}
	master := &Source{Source: from.Source}
	if master.Address, err = s.master(ctx); err != nil {
		return nil, err
	}
	j.note("the master %q is at %s", s.name, master.Address)
	j.sentinels = s
	return master, nil
}

// fieldsOf returns the names and values in a Sentinel's description of a server.
func fieldsOf(server respclient.Reply) map[string]string {
	fields := map[string]string{}
	for pair := range slices.Chunk(server.Texts(), 2) {
		fields[pair[0]] = pair[len(pair)-1]
	}
	return fields
}

// learn chooses the master, and finds its other Sentinels, because the first one may fail together with the master.
func (s *sentinels) learn(ctx context.Context, name string) error {
	masters, err := s.conn.do(ctx, "SENTINEL", "MASTERS")
	if err != nil {
		return err
	}
	known := map[string]bool{}
	for _, master := range masters.Items {
		known[fieldsOf(master)["name"]] = true
	}
	names, address := slices.Sorted(maps.Keys(known)), s.conn.source.Address
	if name == "" && len(names) == 1 {
		name = names[0]
	}
	if !known[name] {
		return errorWithRemedy("add the master's name to the URL, as in redis://"+address+"/NAME",
			"the Sentinel %s monitors these masters: %s", address, cmp.Or(strings.Join(names, ", "), "none"))
	}
	s.name, s.addresses = name, []string{address}
	others, err := s.conn.do(ctx, "SENTINEL", "SENTINELS", name)
	for _, other := range others.Items {
		fields := fieldsOf(other)
		s.addresses = append(s.addresses, net.JoinHostPort(fields["ip"], fields["port"]))
	}
	return err
}

// master asks one Sentinel for the master's address. After a failure, the next call asks another Sentinel.
func (s *sentinels) master(ctx context.Context) (address string, err error) {
	ctx, cancel := context.WithTimeout(ctx, sentinelTimeout)
	defer cancel()
	reply, err := s.conn.do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", s.name)
	s.askedAt = time.Now()
	if err == nil && len(reply.Items) == 2 {
		return net.JoinHostPort(reply.Items[0].Text, reply.Items[1].Text), nil
	}
	err = cmp.Or(err, s.conn.source.failed(fmt.Errorf("it does not know the master %q", s.name)))
	s.conn.close()
	s.addresses = append(s.addresses[1:], s.addresses[0])
	s.conn.source.Address = s.addresses[0]
	return "", err
}

// A failover is the error that ends the import from one server, because another server has become the master.
type failover struct{ to string }

func (f failover) Error() string { return "the source has failed over to " + f.to }

// check returns a failover if the master is not at the given address any more. An import continues while no
// Sentinel answers, since no failover can happen then. s may be nil.
func (s *sentinels) check(address string) error {
	if s == nil {
		return nil
	}
	if master, err := s.master(context.Background()); err == nil && master != address {
		return failover{master}
	}
	return nil
}

// poll calls check at most once per sentinelInterval. s may be nil.
func (s *sentinels) poll(address string) error {
	if s == nil || time.Since(s.askedAt) < sentinelInterval {
		return nil
	}
	return s.check(address)
}
