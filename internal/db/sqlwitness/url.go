// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// maxURLBytes is far more than a URL with three file names and a generated password needs.
const maxURLBytes = 4096

// A Target is a parsed URL. Targets can be compared with ==.
type Target struct {
	dialect        *dialect
	user, password string
	host, port     string
	socket         string // the path of a Unix socket, which replaces host and port
	database       string
	schema         string // PostgreSQL only
	channelBinding string // PostgreSQL only
	tls            tlsOptions
	redacted       string // the URL without the password
}

var (
	dialectsByScheme = map[string]*dialect{"mysql": &mysqlDialect, "mariadb": &mysqlDialect, "postgres": &postgresDialect, "postgresql": &postgresDialect,
		"mysql2": &mysqlDialect, "pgsql": &postgresDialect}

	// ignoredOptions configure an application's own driver or pool. The names are in the form of optionKey.
	ignoredOptions = strings.Fields(`serverversion charset collation encoding clientencoding characterencoding useunicode
		timezone servertimezone parsetime loc applicationname pool pooltimeout poolmaxconns connectionlimit pgbouncer
		statementcachesize preparedstatements timeout connecttimeout sockettimeout readtimeout writetimeout reconnect
		autoreconnect allowpublickeyretrieval targetsessionattrs`)

	hasOption  = regexp.MustCompile(`(^[^:]*|/[^?]*)\?[\w.-]+=`)
	hostName   = regexp.MustCompile(`^[\w.-]+$`)
	schemaName = regexp.MustCompile(`^[\w-]+$`)
	assignment = regexp.MustCompile(`^(export +)?\w+ *= *`)
)

// ParseURL parses a mysql://, mariadb://, postgres:// or postgresql:// URL. It does no I/O. Its errors quote nothing
// but the names of options, because any other part of a malformed URL may be a piece of the password.
func ParseURL(text string) (Target, error) {
	text = strings.TrimSpace(text)
	if len(text) > maxURLBytes || strings.ContainsFunc(text, unicode.IsControl) {
		return Target{}, fmt.Errorf("the URL must be one line of at most %d bytes", maxURLBytes)
	}
	scheme, rest, _ := strings.Cut(withoutAssignment(text), "://")
	// Frameworks add their driver to the scheme, as in jdbc:mysql and mysql+pymysql.
	scheme, _, _ = strings.Cut(strings.TrimPrefix(strings.ToLower(scheme), "jdbc:"), "+")
	t := Target{dialect: dialectsByScheme[scheme]}
	if t.dialect == nil {
		return Target{}, errors.New("the URL must begin with mysql://, mariadb://, postgres:// or postgresql://")
	}

	// Passwords are often pasted without escaping, so everything up to the last @ is the user and the password.
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		if hasOption.MatchString(rest[:at]) {
			return Target{}, errors.New("the URL is ambiguous: write @ in an option as %40, and ? in a password as %3F")
		}
		user, password, _ := strings.Cut(rest[:at], ":")
		t.user, t.password, rest = unescape(user), unescape(password), rest[at+1:]
	}
	rest, query, _ := strings.Cut(rest, "?")
	address, database, _ := strings.Cut(rest, "/")
	t.database = unescape(database)
	if err := t.setAddress(unescape(address)); err != nil {
		return Target{}, err
	}
	shownQuery, err := t.setOptions(query)
	if err != nil {
		return Target{}, err
	}
	if err := t.complete(); err != nil {
		return Target{}, err
	}
	t.redacted = scheme + "://" + url.User(t.user).String() + "@" + rest + shownQuery
	return t, nil
}

// withoutAssignment returns the value in a line of a .env file, such as DATABASE_URL="mysql://…".
func withoutAssignment(line string) string {
	value := assignment.ReplaceAllString(line, "")
	if last := len(value) - 1; last > 0 && value[0] == value[last] && (value[0] == '"' || value[0] == '\'') {
		return value[1:last]
	}
	return value
}

// String returns the URL without the password.
func (t Target) String() string { return t.redacted }

// hasOwnUser reports whether the user's name shows that no application uses it. The server cannot tell, because an
// application that is idle or not deployed yet has no sessions.
func (t Target) hasOwnUser() bool {
	name := strings.ToLower(t.user)
	return strings.Contains(name, "lateral") || strings.Contains(name, "witness")
}

// unescape decodes %XX sequences. Text that is not validly escaped, such as the password "100%", is taken literally.
func unescape(text string) string {
	if decoded, err := url.PathUnescape(text); err == nil {
		return decoded
	}
	return text
}

// setAddress accepts a host with an optional port, or the path of a Unix socket.
func (t *Target) setAddress(address string) error {
	if strings.HasPrefix(address, "/") {
		t.socket = address
		return nil
	}
	if strings.Contains(address, ",") {
		return errors.New("the URL lists several servers; give one name that always leads to the primary server")
	}
	if inner, isGoForm := strings.CutPrefix(address, "tcp("); isGoForm {
		address = strings.TrimSuffix(inner, ")")
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.TrimSuffix(strings.TrimPrefix(address, "["), "]"), t.port
	}
	if host != "" && !hostName.MatchString(host) && net.ParseIP(host) == nil {
		return errors.New("the URL has an invalid host name")
	}
	t.host, t.port = host, port
	return nil
}

// optionKey makes the spellings of different drivers equal, such as sslmode, ssl-mode, ssl_mode and sslMode.
func optionKey(name string) string {
	return strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name))
}

// setOptions applies the URL's query, and returns the part of the query that may be shown.
func (t *Target) setOptions(query string) (shown string, err error) {
	separator, afterPassword := "?", false
	for option := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(option, "=")
		if optionKey(name) == "password" {
			t.password, afterPassword = unescape(value), true
			continue
		}
		if option == "" {
			continue
		}
		if err := t.setOption(optionKey(name), unescape(value)); err != nil {
			if afterPassword {
				return "", fmt.Errorf("an option after the password %w; write & in a password as %%26", err)
			}
			return "", fmt.Errorf("the option %q %w", name, err)
		}
		shown, separator = shown+separator+option, "&"
	}
	return shown, nil
}

// setOption applies one option. Its error continues a sentence that begins with the option's name.
func (t *Target) setOption(key, value string) error {
	isPostgres := t.dialect == &postgresDialect
	switch {
	case key == "user":
		t.user = value
	case key == "port":
		t.port = value
	case key == "host", key == "socket", key == "unixsocket":
		if t.setAddress(value) != nil || (key != "host" && t.socket == "") {
			return errors.New("is not a valid address")
		}
	case isPostgres && (key == "schema" || key == "currentschema"):
		if t.schema = value; !schemaName.MatchString(value) {
			return errors.New("must consist of letters, digits, _ and -")
		}
	case isPostgres && key == "channelbinding":
		if t.channelBinding = value; !slices.Contains([]string{"disable", "prefer", "require"}, value) {
			return errors.New("must be disable, prefer or require")
		}
	case !slices.Contains(ignoredOptions, key):
		return t.tls.set(key, value, isPostgres)
	}
	return nil
}

// complete fills in the defaults, and checks that nothing is missing.
func (t *Target) complete() error {
	t.port = cmp.Or(t.port, t.dialect.defaultPort)
	if t.socket != "" {
		t.host = "localhost"
	}
	switch port, err := strconv.ParseUint(t.port, 10, 16); {
	case err != nil || port == 0:
		return errors.New("the URL has an invalid port, or lacks the @ after the password")
	case t.user == "" || t.host == "" || t.database == "":
		return errors.New("the URL needs a user, a host and a database, as in mysql://user:password@host/database")
	case strings.ContainsRune(t.user+t.password+t.database, 0):
		return errors.New("the URL contains a zero byte")
	}
	return t.tls.complete()
}
