// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/db/replication/arbiter"
)

var errReadOnly = errors.New("the SQL server is read-only; the URL must lead to the primary server")

var errStatementLogging = refusal{errors.New("the SQL server has binlog_format=STATEMENT, with which the witness could stop its replicas; " +
	"set binlog_format to ROW or MIXED")}

// A refusal is an error that matches arbiter.ErrRefused, and keeps its own text.
type refusal struct{ error }

func (refusal) Is(target error) bool { return target == arbiter.ErrRefused }

func (s *Store) isKind(err error, kinds ...errorKind) bool {
	return slices.Contains(kinds, s.target.dialect.classify(err))
}

func (s *Store) ignore(err error, kinds ...errorKind) error {
	if s.isKind(err, kinds...) {
		return nil
	}
	return err
}

// explainLogin turns the error of a login into one line.
func (s *Store) explainLogin(err error) error {
	switch {
	case err == nil:
		return nil
	case strings.Contains(err.Error(), "server_login_retry"): // PgBouncer does not say whether the server is down or refuses it
		return fmt.Errorf("%w; the pooler cannot log in to the server, and its log says why", s.oneLine(err))
	// A server can offer TLS and then fail the handshake, as MySQL 5.7 does. The MySQL driver then tries nothing else.
	case s.target.tls.mode == tlsPrefer && s.target.dialect == &mysqlDialect && strings.Contains(err.Error(), "tls: "):
		return fmt.Errorf("%w; if the server's TLS is too old, as in MySQL 5.7, add ?sslmode=disable to the URL", s.oneLine(err))
	case s.isKind(err, loginRefused):
		return refusal{s.oneLine(err)}
	}
	return s.oneLine(err)
}

// explain turns the error of a statement into one line that says what to do.
func (s *Store) explain(c session, err error) error {
	switch {
	case s.isKind(err, readOnly):
		return fmt.Errorf("%w (%w)", errReadOnly, err)
	case s.isKind(err, denied):
		return refusal{fmt.Errorf("%w; as an administrator, run this in the database %s: %s", err, s.target.database, s.setupSQL(c))}
	}
	return s.explainLogin(err) // a pooler logs in to the server when it gets a statement
}

// oneLine joins the lines on which pgx reports its attempts to connect.
func (s *Store) oneLine(err error) error {
	lines := strings.Split(err.Error(), "\n\t")
	if len(lines) == 1 {
		return err
	}
	attempts := slices.DeleteFunc(slices.Compact(lines[1:]), func(line string) bool {
		return s.target.tls.mode == tlsPrefer && strings.HasSuffix(line, "server refused TLS connection")
	})
	return errors.New(lines[0] + " " + strings.Join(attempts, "; "))
}

// setupSQL returns the statements that create the table and let the user use it.
func (s *Store) setupSQL(c session) string {
	account := s.target.user
	_ = c.query([]any{&account}, s.target.dialect.account) // the URL's user is a good guess
	statements := s.expand(s.target.dialect.create+"; GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO ", false) + account + ";"
	if s.target.schema == "" {
		return statements
	}
	return fmt.Sprintf(`CREATE SCHEMA IF NOT EXISTS "%s"; GRANT USAGE ON SCHEMA "%[1]s" TO %s; %s`, s.target.schema, account, statements)
}
