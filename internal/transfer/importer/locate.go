// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// A Source is the address that the operator has given, with its credentials.
type Source struct {
	source.Server
	Master string // if the address is a Sentinel's, the name of its master; may be empty if it has only one
}

// A sourceServer is the running server that an import reads.
type sourceServer struct {
	*source.Conn
	sentinels *source.Sentinels // nil unless the server was found through a Sentinel
	epoch     int64             // of the failover that has made it the master
	info      respclient.Reply  // its reply to INFO when it was inspected
}

const controlTimeout = 30 * time.Second

func connTo(server source.Server, address string) *source.Conn {
	server.Address = address
	return &source.Conn{Server: server, Timeout: controlTimeout}
}

// findSentinels returns nil unless from is a Sentinel. Otherwise it chooses the master's name, and finds the other
// Sentinels, because the first one may fail together with the master.
func findSentinels(ctx context.Context, from *Source) (*source.Sentinels, error) {
	// The credentials are the master's. A Sentinel that needs no password would reject them.
	conn := connTo(source.Server{TLS: from.TLS}, from.Address)
	defer conn.Close()
	info, err := conn.Do(ctx, "INFO", "server")
	if err != nil && (from.User != "" || from.Password != "") {
		conn.Close()
		conn.Server = from.Server
		info, err = conn.Do(ctx, "INFO", "server")
	}
	// Leave any error to the connections that follow.
	if cmp.Or(info.Field("redis_mode"), info.Field("server_mode")) != "sentinel" {
		if err == nil && from.Master != "" {
			return nil, errorWithRemedy("leave out the path of the URL", "%s is not a Sentinel, so it has no master %.100q", from.Address, from.Master)
		}
		return nil, nil
	}
	masters, err := conn.Do(ctx, "SENTINEL", "MASTERS")
	if err != nil {
		return nil, err
	}
	known := map[string]bool{}
	for _, master := range masters.Items {
		known[source.FieldsOf(master)["name"]] = true
	}
	s, names := &source.Sentinels{Name: from.Master}, slices.Sorted(maps.Keys(known))
	if s.Name == "" && len(names) == 1 {
		s.Name = names[0]
	}
	if !known[s.Name] {
		return nil, errorWithRemedy("add the master's name to the URL, as in redis://"+from.Address+"/NAME",
			"the Sentinel %s monitors these masters: %s", from.Address, cmp.Or(strings.Join(names, ", "), "none"))
	}
	others, err := conn.Do(ctx, "SENTINEL", "SENTINELS", s.Name)
	for _, address := range append(source.AddressesIn(others), from.Address) {
		s.Servers = append(s.Servers, connTo(conn.Server, address).Server)
	}
	return s, err
}

// locate connects to the server that the operator means. The caller must close it.
func (j *importJob) locate(ctx context.Context, from *Source) (*sourceServer, error) {
	sentinels, err := findSentinels(ctx, from)
	if err != nil {
		return nil, err
	}
	return j.openSource(ctx, from.Server, sentinels)
}

// openSource connects to a server, or to the current master if there are Sentinels. The caller must close it.
func (j *importJob) openSource(ctx context.Context, server source.Server, sentinels *source.Sentinels) (*sourceServer, error) {
	s := &sourceServer{Conn: connTo(server, server.Address), sentinels: sentinels}
	if sentinels != nil {
		client := sentinels.Client(nil)
		defer client.Close()
		master, err := client.Master(ctx)
		if err != nil {
			return nil, err
		}
		s.Address, s.epoch = master.Address, master.Epoch
		j.note("the master %q is at %s", sentinels.Name, s.Address)
	}
	if err := j.inspect(ctx, s); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// inspect refuses a source that answers like Redis but does not hold the application's keys. It warns if the source
// may hold only some of them, or if its clock is off.
func (j *importJob) inspect(ctx context.Context, s *sourceServer) error {
	before := time.Now().UnixMilli()
	replies, err := s.Pipeline(ctx, []string{"INFO"}, []string{"TIME"})
	if source.IsRefusal(err) {
		return &Error{err, "give the password by --password-file or $REDISCLI_AUTH, and put any user other than default into the URL"}
	}
	if err != nil {
		return err
	}
	s.info = replies[0]
	switch master := source.MasterIn(s.info); {
	case s.info.Field("loading") == "1":
		return errorWithRemedy("import again when it has finished", "%s is still loading its data", s.Address)
	case s.info.Field("master_link_status") != "down":
	case !strings.Contains(s.info.Text, ":keys="):
		return errorWithRemedy("import from its master, "+master, "%s is an empty replica that is not in sync with its master", s.Address)
	default:
		j.note("the source is a replica that is disconnected from its master %s, so its keys may be outdated", master)
	}
	if s.isShard() {
		j.note("the source is one shard of a Redis Cluster: import each primary, with --merge")
	}
	const tolerance = 1000
	theirs, known := timeOf(replies[1])
	if known && (theirs < before-tolerance || theirs > time.Now().UnixMilli()+tolerance) {
		j.note("the clocks of the source and this host differ by %v, and so will TTLs", time.Duration(theirs-before)*time.Millisecond)
	}
	return nil
}

// hasSentinelsOf reports whether the server is the master that the Sentinels of a move monitor. The operator may give
// the address of any of them.
func (s *sourceServer) hasSentinelsOf(move *passthrough.State) bool {
	if s.sentinels == nil || move.Sentinels == nil || s.sentinels.Name != move.Sentinels.Name {
		return false
	}
	return slices.ContainsFunc(s.sentinels.Servers, func(found source.Server) bool {
		return slices.ContainsFunc(move.Sentinels.Servers, func(known source.Server) bool { return known.Address == found.Address })
	})
}

func (s *sourceServer) isShard() bool { return s.info.Field("cluster_enabled") == "1" }

// timeOf converts a reply to TIME to Unix milliseconds.
func timeOf(r respclient.Reply) (ms int64, ok bool) {
	if len(r.Items) != 2 {
		return 0, false
	}
	return 1000*r.Items[0].Int() + r.Items[1].Int()/1000, true
}
