// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// sourceLocks holds the servers that could accept a write for the source: the master, and the replicas that a
// Sentinel could promote.
type sourceLocks struct {
	master *sourceServer
	token  source.Token
	// servers ends with the master. A replica that is promoted after the master is locked is then locked too.
	servers []lockableServer
	// unreachable lists the replicas that cannot be locked.
	unreachable []string
}

type lockableServer struct {
	source.Lock
	conn *source.Conn
	// isLocked is true if the server had the lock of another import when it was inspected.
	isLocked bool
}

const onceRemedy = "stop the programs that write, and import with --once"

// planLocks checks that the source can be locked, and reads the settings that unlock it again. move is the cluster's
// current move, whose own lock may still be set, or the zero State. The caller must close the result.
func planLocks(ctx context.Context, master *sourceServer, move *passthrough.State) (*sourceLocks, error) {
	if other := source.MasterIn(master.info); other != "" {
		return nil, errorWithRemedy("import from its master, "+other+", or add --once", "%s is a replica", master.Address)
	}
	if err := checkScriptsObeyLock(master.info); err != nil {
		return nil, err
	}
	l := &sourceLocks{master: master, token: cmp.Or(move.Token, source.NewToken())}
	var addresses []string
	if master.sentinels != nil {
		sentinels := master.sentinels.Client(nil)
		defer sentinels.Close()
		replicas, err := sentinels.Replicas(ctx)
		if err != nil {
			return nil, err
		}
		addresses = slices.DeleteFunc(replicas, func(address string) bool { return address == master.Address })
	}
	for _, address := range append(addresses, master.Address) {
		conn := connTo(master.Server, address)
		conn.IsNamed = true
		lock, token, err := source.ReadLock(ctx, conn)
		if err == nil && token == 0 {
			err = lock.Try(ctx, conn)
		}
		conn.Close() // the server may not keep an idle connection until the lock is set
		_, isRefused := errors.AsType[respclient.Error](err)
		switch {
		case isRefused:
			return nil, errorWithRemedy("allow the user CONFIG GET and CONFIG SET; or "+onceRemedy, "the source cannot be locked: %w", err)
		case err != nil && (address == master.Address || ctx.Err() != nil):
			return nil, err
		case err != nil:
			l.unreachable = append(l.unreachable, address)
			continue
		}
		if earlier, found := move.LockOf(address); found && token == l.token {
			lock, token = earlier, 0
		}
		l.servers = append(l.servers, lockableServer{lock, conn, token != 0})
	}
	return l, nil
}

// checkScriptsObeyLock refuses a server before Redis 7 that runs scripts, which ignore min-replicas-to-write there.
func checkScriptsObeyLock(info respclient.Reply) error {
	var major int
	fmt.Sscanf(info.Field("redis_version"), "%d", &major)
	if major < 7 && info.Field("number_of_cached_scripts") != "0" {
		return errorWithRemedy("upgrade the source to Redis 7; or "+onceRemedy,
			"the source cannot be locked, because it runs scripts, and Redis %s lets scripts write despite the lock", info.Field("redis_version"))
	}
	return nil
}

func (l *sourceLocks) close() {
	for _, s := range l.servers {
		s.conn.Close()
	}
}

func (l *sourceLocks) list() (locks []source.Lock) {
	for _, s := range l.servers {
		locks = append(locks, s.Lock)
	}
	return locks
}

// checkUnlocked refuses a source that an earlier import has locked. Its keys are probably outdated.
func (l *sourceLocks) checkUnlocked() error {
	if i := slices.IndexFunc(l.servers, func(s lockableServer) bool { return s.isLocked }); i >= 0 {
		return errorWithRemedy(l.servers[i].Advice(), "%s was locked by an earlier import", l.servers[i].Address)
	}
	return nil
}

// effects describes the lock to the operator. isRisky is true if a server may still accept writes afterwards.
func (l *sourceLocks) effects() (effects []string, isRisky bool) {
	var addresses []string
	for _, s := range slices.Backward(l.servers) {
		addresses = append(addresses, s.Address)
	}
	effects = append(effects, "This locks "+strings.Join(addresses, " and ")+", so applications that still write there get errors.")
	for _, address := range l.unreachable {
		effects = append(effects, "The replica "+address+" does not answer, and stays unlocked. Keep it off, or a Sentinel may promote it.")
	}
	return effects, len(l.unreachable) > 0
}

// checkRoles fails if the source has failed over. It also connects to all servers.
func (l *sourceLocks) checkRoles(ctx context.Context) error {
	for _, s := range l.servers {
		info, err := s.conn.Do(ctx, "INFO", "replication")
		if err != nil {
			return err
		}
		if isMaster := source.MasterIn(info) == ""; isMaster != (s.Address == l.master.Address) {
			return fmt.Errorf("the source has failed over, and %s has changed its role", s.Address)
		}
	}
	return nil
}

// set locks all servers, and returns those on which a restart would remove the lock.
func (l *sourceLocks) set(ctx context.Context) (unsaved []string, err error) {
	for _, s := range l.servers {
		isSaved, err := s.Set(ctx, s.conn, l.token)
		if err != nil {
			return nil, err
		}
		if !isSaved {
			unsaved = append(unsaved, s.Address)
		}
	}
	return unsaved, nil
}

// confirm checks that no server can have accepted a write that the master's stream lacks. The connections are those
// on which the locks were set, so it also fails if a server has restarted.
func (l *sourceLocks) confirm(ctx context.Context) error {
	for _, s := range l.servers {
		if _, token, err := source.ReadLock(ctx, s.conn); err != nil || token == 0 {
			return cmp.Or(err, fmt.Errorf("%s has been unlocked again", s.Address))
		}
	}
	info, err := l.master.Do(ctx, "INFO", "default")
	if err != nil {
		return err
	}
	return cmp.Or(checkScriptsObeyLock(info), l.checkRoles(ctx))
}

// reportLocked records the locked servers in the result.
func (j *importJob) reportLocked(l *sourceLocks, unsaved []string) {
	j.result.Locked = l.list()
	for _, address := range unsaved {
		j.note("%s cannot rewrite its configuration file, so a restart would unlock it; stop and disable it soon", address)
	}
}
