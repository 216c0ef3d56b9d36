// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"context"
	"crypto/tls"
	"database/sql/driver"
	"net"
)

// tableName is the table that all clusters share.
const tableName = "lateral_witness"

// A dialect holds what differs between the kinds of server. In its statements, {table} stands for the table's name,
// {server} for an expression that yields arbiter.Row.Server, and {boot}, {logging} and {place} for the fields of those names.
type dialect struct {
	defaultPort string
	connector   func(Target, *tls.Config, dialFunc) (driver.Connector, error)
	classify    func(error) errorKind
	// sessionID returns the ID that a connection was given at its login, or 0. A pooler makes that ID up, so it differs
	// from the ID that the server reports.
	sessionID func(driverConn any, greeting []byte) uint32
	// isHere reports whether the result of place fits this machine.
	isHere func(place string) bool

	create  string
	account string // selects the user's name, quoted for GRANT
	read    string // takes the name; selects the value or NULL, {server}, {boot}, {logging}, whether the server is read-only, the session's ID and {place}
	update  string // takes the new value, the name, the old value, the server and the boot
	insert  string // takes the name, the value, the server and the boot
	remove  string // takes the name
	// instance selects a value that differs between any two servers that replicate to each other. It needs no table.
	instance string
	// publishesAll selects whether a new table would be sent to replicas that do not have it. It is "" if that cannot happen.
	publishesAll string

	place   string // the server's own idea of its address or host name
	boot    string // yields arbiter.Row.Boot
	logging string // yields a loggingMode
	server  string
	// basicServer replaces server where the user may not evaluate that expression. Its result begins with basicPrefix.
	basicServer string
}

// A loggingMode says whether the server sends the text of statements to its replicas. A replica evaluates {server}
// with its own variables, so it would skip every write of the row. Its replication would then stop at the first
// update that the server sends as a row.
type loggingMode int

const (
	safeLogging loggingMode = iota
	newSessionsLogStatements
	sessionLogsStatements
)

// basicPrefix is not a hexadecimal digit, so no result of dialect.server begins with it.
const basicPrefix = "z"

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// An errorKind classifies the error of a statement.
type errorKind int

const (
	otherError    errorKind = iota
	tableMissing            // the table does not exist
	denied                  // the user lacks a privilege
	loginRefused            // the server does not accept the user, the password or the database
	unsupported             // the server lacks a function
	readOnly                // the server refuses all writes
	writeConflict           // a concurrent write has won, and the statement has had no effect
)
