// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql/driver"
	"errors"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

const (
	// postgresDurable is a condition that is always true. It turns synchronous_commit on for its own transaction.
	postgresDurable = `(current_setting('synchronous_commit') <> 'off' OR set_config('synchronous_commit', 'on', true) = 'on')`
	// postgresTable identifies the database and the table's file. Restoring a dump changes at least one of them.
	postgresTable = `'x' || (SELECT to_hex(oid::bigint) FROM pg_database WHERE datname = current_database())
		|| 'x' || to_hex(pg_relation_filenode('{table}')::bigint)`
	postgresStartTime = `to_hex((extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint)`
)

var postgresDialect = dialect{
	defaultPort: "5432",
	connector:   postgresConnector,
	classify:    classifyPostgresError,
	sessionID:   func(driverConn any, _ []byte) uint32 { return driverConn.(*stdlib.Conn).Conn().PgConn().PID() },
	isHere:      isOwnServerAddress,

	create:  `CREATE TABLE IF NOT EXISTS {table} (name text COLLATE "C" PRIMARY KEY, value text COLLATE "C" NOT NULL)`,
	account: `SELECT quote_ident(current_user)`,
	read:    `SELECT (SELECT value FROM {table} WHERE name = $1), {server}, {boot}, {logging}, current_setting('transaction_read_only')::boolean, pg_backend_pid(), {place}`,
	update:  `UPDATE {table} SET value = $1 WHERE name = $2 AND value = $3 COLLATE "C" AND {server} = $4 AND {boot} = $5 AND ` + postgresDurable,
	// ON CONFLICT (name) fails while the table has no primary key, as in the middle of a restore.
	insert: `INSERT INTO {table} (name, value) SELECT $1, $2 WHERE {server} = $3 AND {boot} = $4 AND ` + postgresDurable + ` ON CONFLICT (name) DO NOTHING`,
	remove: `DELETE FROM {table} WHERE name = $1`,

	instance:     `SELECT ` + postgresStartTime,
	publishesAll: `SELECT EXISTS (SELECT FROM pg_publication WHERE puballtables)`,

	place:   `coalesce(host(inet_server_addr()), '127.0.0.1')`, // NULL stands for a Unix socket
	boot:    postgresStartTime,
	logging: `0`,
	// A WAL file's name begins with the current timeline. The timeline in pg_control_checkpoint() would stay unchanged
	// until the first checkpoint after a promotion.
	server: `((SELECT to_hex(system_identifier) FROM pg_control_system())
		|| 'x' || CASE WHEN pg_is_in_recovery() THEN '' ELSE left(pg_walfile_name(pg_current_wal_lsn()), 8) END
		|| ` + postgresTable + `
		|| 'x' || CASE WHEN current_setting('fsync')::boolean THEN '' ELSE ` + postgresStartTime + ` END)`,
	basicServer: `('` + basicPrefix + `' || ` + postgresStartTime + ` || ` + postgresTable + `)`,
}

func postgresConnector(t Target, tlsConfig *tls.Config, dial dialFunc) (driver.Connector, error) {
	c, err := blankPostgresConfig()
	if err != nil {
		return nil, err
	}
	port, _ := strconv.ParseUint(t.port, 10, 16) // ParseURL has checked the port
	c.User, c.Password, c.Database = t.user, t.password, t.database
	c.Host, c.Port, c.DialFunc = cmp.Or(t.socket, t.host), uint16(port), dial
	c.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil } // dial resolves the name
	c.TLSConfig, c.ChannelBinding = tlsConfig, cmp.Or(t.channelBinding, "prefer")
	if tlsConfig != nil && t.tls.mode == tlsPrefer {
		c.Fallbacks = []*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port}}
	}
	c.MaxProtocolMessageBodyLen = 1 << 20 // a wrong port must not make the driver allocate gigabytes
	// The simple protocol prepares no statements. It needs the last two parameters, which PgBouncer supports.
	c.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	c.RuntimeParams = map[string]string{"application_name": "lateral", "client_encoding": "UTF8", "standard_conforming_strings": "on"}
	return stdlib.GetConnector(*c), nil
}

var environmentMu sync.Mutex

// blankPostgresConfig returns a configuration that depends on neither the environment nor the home directory. pgx
// accepts only configurations from ParseConfig, which always reads the PG variables, and no argument overrides PGSERVICE.
func blankPostgresConfig() (*pgx.ConnConfig, error) {
	environmentMu.Lock()
	defer environmentMu.Unlock()
	for _, variable := range os.Environ() {
		if name, value, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "PG") {
			_ = os.Unsetenv(name)
			defer func() { _ = os.Setenv(name, value) }()
		}
	}
	return pgx.ParseConfig("host=unused user=unused password=unused sslmode=disable sslrootcert='' sslcert='' sslkey=''")
}

func isOwnServerAddress(address string) bool {
	ip, err := netip.ParseAddr(address)
	return err == nil && isLocalIP(ip)
}

// poolerRefusal matches the messages with which PgBouncer refuses a login. All its errors have the code 08P01.
var poolerRefusal = regexp.MustCompile(`authentication failed|no such (user|database)|login rejected|not allowed|not permitted to log in`)

func refusesLogin(e *pgconn.PgError) bool {
	// Class 28 is invalid_authorization_specification, and 3D000 is invalid_catalog_name.
	return strings.HasPrefix(e.Code, "28") || e.Code == "3D000" || (e.Code == "08P01" && poolerRefusal.MatchString(e.Message))
}

func classifyPostgresError(err error) errorKind {
	e, ok := errors.AsType[*pgconn.PgError](err)
	_, isLogin := errors.AsType[*pgconn.ConnectError](err)
	switch {
	case !ok:
		return otherError
	case refusesLogin(e), isLogin && e.Code == "42501":
		return loginRefused
	case isLogin:
		return otherError
	}
	switch e.Code {
	case "42P01": // undefined_table
		return tableMissing
	case "42501", "3F000": // insufficient_privilege; invalid_schema_name, if the user may use no schema of the search path
		return denied
	case "0A000", "42883", "55000": // feature_not_supported, undefined_function, object_not_in_prerequisite_state
		return unsupported
	case "25006": // read_only_sql_transaction
		return readOnly
	case "40001", "40P01": // serialization_failure, deadlock_detected
		return writeConflict
	}
	return otherError
}
