// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"bytes"
	"crypto/tls"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"net"
	"os"

	"github.com/go-sql-driver/mysql"
)

// mysqlDialect serves MySQL and MariaDB.
var mysqlDialect = dialect{
	defaultPort: "3306",
	connector:   mysqlConnector,
	classify:    classifyMySQLError,
	sessionID:   func(_ any, greeting []byte) uint32 { return mysqlConnectionID(greeting) },
	isHere:      isOwnHostName,

	create:  `CREATE TABLE IF NOT EXISTS {table} (name VARBINARY(255) PRIMARY KEY, value VARBINARY(1000) NOT NULL) ENGINE=InnoDB`,
	account: `SELECT CONCAT(QUOTE(LEFT(a, CHAR_LENGTH(a) - CHAR_LENGTH(h) - 1)), '@', QUOTE(h)) FROM (SELECT CURRENT_USER() a, SUBSTRING_INDEX(CURRENT_USER(), '@', -1) h) u`,
	// FOR UPDATE makes a proxy that splits reads from writes choose the primary server.
	read:   `SELECT (SELECT value FROM {table} WHERE name = ?), {server}, {boot}, {logging}, CONCAT(@@global.read_only) NOT IN ('0', 'OFF'), CONNECTION_ID(), {place} FOR UPDATE`,
	update: `UPDATE {table} SET value = ? WHERE name = ? AND value = CAST(? AS BINARY) AND {server} = ? AND {boot} = ? AND {logging} = 0`,
	insert: `INSERT INTO {table} (name, value) SELECT ?, ? FROM DUAL WHERE {server} = ? AND {boot} = ? AND {logging} = 0`,
	remove: `DELETE FROM {table} WHERE name = ?`,

	instance: `SELECT SHA2(CONCAT_WS(',', /*!50700 @@global.server_uuid, */ @@global.server_id, @@global.hostname, @@global.port, @@global.datadir), 256) FOR UPDATE`,

	place: `@@global.hostname`,
	boot:  `''`, // a replica has its own server_id
	logging: `(CASE WHEN @@global.log_bin = 0 THEN 0 WHEN @@session.binlog_format = 'STATEMENT' THEN 2
		WHEN @@global.binlog_format = 'STATEMENT' THEN 1 ELSE 0 END)`,
	// MariaDB has no server_uuid, and skips comments for MySQL 5.7 and later. UUID_SHORT() >> 24 contains the time at
	// which the server started.
	server: `(SELECT SHA2(CONCAT_WS(',', /*!50700 @@global.server_uuid, */ @@global.server_id, @@global.hostname, @@global.port,
		@@global.datadir, table_schema, UNIX_TIMESTAMP(create_time),
		IF(engine = 'InnoDB' AND @@global.innodb_flush_log_at_trx_commit IN (1, 3) AND (@@global.log_bin = 0 OR @@global.sync_binlog = 1),
			0, UUID_SHORT() >> 24)), 256)
		FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '` + tableName + `')`,
}

func mysqlConnector(t Target, tlsConfig *tls.Config, dial dialFunc) (driver.Connector, error) {
	c := mysql.NewConfig()
	c.User, c.Passwd, c.DBName = t.user, t.password, t.database
	c.Net, c.Addr, c.DialFunc = "tcp", net.JoinHostPort(t.host, t.port), dial
	if t.socket != "" {
		c.Net, c.Addr = "unix", t.socket
	}
	c.TLS, c.AllowFallbackToPlaintext = tlsConfig, t.tls.mode == tlsPrefer
	c.InterpolateParams = true // no prepared statements
	c.ClientFoundRows = true
	c.Logger = &mysql.NopLogger{}
	// A server can turn autocommit off by default. A swap would then be acknowledged without being committed.
	// MySQL lets an abandoned statement wait for a lock for up to a year, so retries would use up its connections.
	c.Params = map[string]string{"autocommit": "1", "lock_wait_timeout": "5", "innodb_lock_wait_timeout": "5"}
	return mysql.NewConnector(c)
}

// mysqlConnectionID returns the ID in the server's handshake packet, or 0. The packet has a header of four bytes, the
// protocol version 10, the server's version with a final zero byte, and the ID.
func mysqlConnectionID(greeting []byte) uint32 {
	const headerBytes, protocolVersion = 4, 10
	if len(greeting) <= headerBytes || greeting[headerBytes] != protocolVersion {
		return 0
	}
	_, rest, _ := bytes.Cut(greeting[headerBytes+1:], []byte{0})
	if len(rest) < 4 {
		return 0
	}
	return binary.LittleEndian.Uint32(rest)
}

func isOwnHostName(name string) bool {
	own, err := os.Hostname()
	return err == nil && own == name
}

func classifyMySQLError(err error) errorKind {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		return otherError
	}
	switch e.Number {
	case 1146: // ER_NO_SUCH_TABLE
		return tableMissing
	case 1142, 1143: // ER_TABLEACCESS_DENIED_ERROR, ER_COLUMNACCESS_DENIED_ERROR
		return denied
	// ER_DBACCESS_DENIED_ERROR, ER_ACCESS_DENIED_ERROR, ER_BAD_DB_ERROR, ER_HOST_IS_BLOCKED, ER_HOST_NOT_PRIVILEGED,
	// ER_ACCESS_DENIED_NO_PASSWORD_ERROR, ER_MUST_CHANGE_PASSWORD, ER_MUST_CHANGE_PASSWORD_LOGIN
	case 1044, 1045, 1049, 1129, 1130, 1698, 1820, 1862:
		return loginRefused
	// A locked account or an insecure transport in MySQL (3118, 3159, 3955), and a locked account in MariaDB (4150, 4151).
	case 3118, 3159, 3955, 4150, 4151:
		return loginRefused
	case 1036, 1290, 1792, 1836: // ER_OPEN_AS_READONLY, ER_OPTION_PREVENTS_STATEMENT, ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION, ER_READ_ONLY_MODE
		return readOnly
	case 1020, 1062, 1213: // ER_CHECKREAD, ER_DUP_ENTRY, ER_LOCK_DEADLOCK
		return writeConflict
	}
	return otherError
}
