// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

func mustParse(t *testing.T, text string) Target {
	t.Helper()
	target, err := ParseURL(text)
	if err != nil {
		t.Fatalf("ParseURL(%q): %v", text, err)
	}
	return target
}

// The URLs that frameworks and hosting providers hand out can be pasted as they are.
func TestParseURL(t *testing.T) {
	for text, want := range map[string]string{ // user|password|host|port|socket|database
		"mysql://app:pw@db/shop\n": "app|pw|db|3306||shop",
		"MariaDB://app@db.example:3307/shop?serverVersion=mariadb-10.11.2&charset=utf8mb4": "app||db.example|3307||shop",
		`DATABASE_URL="mysql+pymysql://app:p=w@db/shop"`:                                   "app|p=w|db|3306||shop",
		"export URL='pgsql://app:pw@db/shop'":                                              "app|pw|db|5432||shop",
		"jdbc:postgresql://db/shop?user=app&password=pw":                                   "app|pw|db|5432||shop",
		"mysql2://app:pw@tcp(db:3307)/shop":                                                "app|pw|db|3307||shop",
		"postgres://app:pw@[fd00::1]/shop":                                                 "app|pw|fd00::1|5432||shop",
		"postgresql://app:pw@[::1]:6432/shop?pgbouncer=true&schema=public":                 "app|pw|::1|6432||shop",
		"postgres://app:p%40s%2Fs+@db/my%20shop":                                           "app|p@s/s+|db|5432||my shop",
		"mysql://app@tenant:p@s/s:#? 100%@db/shop":                                         "app@tenant|p@s/s:#? 100%|db|3306||shop",
		"postgres://db/shop?user=app&password=a%26b&port=5433":                             "app|a&b|db|5433||shop",
		"postgres://app@/shop?host=/run/postgresql":                                        "app||localhost|5432|/run/postgresql|shop",
		"postgres://app@%2Frun%2Fpostgresql/shop":                                          "app||localhost|5432|/run/postgresql|shop",
		"mysql://app:pw@localhost/shop?unix_socket=/run/mysqld/mysqld.sock":                "app|pw|localhost|3306|/run/mysqld/mysqld.sock|shop",
	} {
		p := mustParse(t, text)
		if got := strings.Join([]string{p.user, p.password, p.host, p.port, p.socket, p.database}, "|"); got != want {
			t.Errorf("ParseURL(%q) = %s, want %s", text, got, want)
		}
	}
}

func TestTLSModes(t *testing.T) {
	for query, want := range map[string]tlsMode{
		"":                                tlsPrefer,
		"sslmode=disable&sslrootcert=/ca": tlsDisable,
		"tls=false":                       tlsDisable,
		"ssl-mode=REQUIRED":               tlsRequire,
		"useSSL=false&requireSSL=false":   tlsDisable,
		"useSSL=true&requireSSL=true&verifyServerCertificate=false": tlsRequire,
		"tls=skip-verify":                    tlsRequire,
		"ssl-ca=/ca":                         tlsVerifyCA,
		"sslmode=require&sslrootcert=/ca":    tlsVerifyCA,
		"sslMode=VERIFY_IDENTITY&ssl_ca=/ca": tlsVerifyFull,
		"sslrootcert=system":                 tlsVerifyFull,
		"tls=true":                           tlsVerifyFull,
		"sslaccept=strict":                   tlsVerifyFull,
	} {
		if got := mustParse(t, "mysql://app@db/shop?"+query).tls.mode; got != want {
			t.Errorf("the mode of %q = %d, want %d", query, got, want)
		}
	}
}

// An error says what is wrong with a URL, and never shows the password, wherever the password has ended up.
func TestInvalidURLs(t *testing.T) {
	for text, want := range map[string]string{
		"SECRET":                                                    "must begin with",
		"redis://app:SECRET@db/0":                                   "must begin with",
		"mysql://app:SECRET@db":                                     "a database",
		"mysql://db/shop":                                           "a user",
		"mysql://app:SECRET/shop":                                   "invalid port",
		"mysql://app:SECRET@db:70000/shop":                          "invalid port",
		"mysql://app:SECRET@udp(db:3306)/shop":                      "invalid host",
		"mysql://app:SECRET%00@db/shop":                             "zero byte",
		"mysql://app:SECRET@db/shop\nmore":                          "one line",
		"postgres://app:SECRET@a:5432,b:5432/shop":                  "several servers",
		"postgres://app:SECRET@db/shop?sslmod=require":              `"sslmod" is not supported`,
		"postgres://app:SECRET@db/shop?sslmode=SECRET":              `"sslmode" must be one of`,
		"postgres://app:SECRET@db/shop?sslmode=verify-ca":           "sslrootcert",
		"postgres://app:SECRET@db/shop?sslcert=/c":                  "sslkey",
		"postgres://app:SECRET@db/shop?schema=a%22b":                `"schema" must`,
		"mysql://app:SECRET@db/shop?tls=true&ssl-mode=DISABLED":     "contradicts",
		"mysql://app:SECRET@db/shop?verifyServerCertificate=true":   "is not supported",
		"mysql://app:SECRET@db/shop?ssl-ca=/a@b/c":                  "ambiguous",
		"postgres://db?password=SECRET@x/y":                         "ambiguous",
		"postgres://app@db/shop?password=a&SECRET":                  "after the password",
		"mysql://app:SECRET@db/" + strings.Repeat("x", maxURLBytes): "at most",
	} {
		if _, err := ParseURL(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("ParseURL(%.80q) = %v, want an error with %q and without the password", text, err, want)
		}
	}
}

// FuzzParseURL checks that String is the same URL without its password, and that any password can be escaped.
func FuzzParseURL(f *testing.F) {
	f.Add("mysql://app:pw@db:3306/shop?ssl-mode=REQUIRED&charset=utf8", "p@ss/w?rd=%")
	f.Add("postgres:///shop?host=/run&user=a%40b&password=x&sslrootcert=system", "")
	f.Fuzz(func(t *testing.T, text, password string) {
		if target, err := ParseURL(text); err == nil {
			target.password = ""
			// Escaping the user can make the URL too long, and removing the password can leave a space at its end.
			shown := target.String()
			isComparable := len(shown) <= maxURLBytes && strings.TrimSpace(shown) == shown
			if again, err := ParseURL(shown); isComparable && again != target {
				t.Errorf("ParseURL(%q) = %#v, %v, want %#v", target, again, err, target)
			}
		}
		if len(password) > maxURLBytes/4 || strings.Contains(password, "\x00") {
			return
		}
		target := mustParse(t, fmt.Sprintf("postgres://%s@db/shop", url.UserPassword("app", password)))
		if target.password != password || target.String() != "postgres://app@db/shop" {
			t.Errorf("the URL with the password %q is %q with %q", password, target, target.password)
		}
	})
}

// The variables of PostgreSQL's own clients must not redirect or break the connection.
func TestPostgresIgnoresEnvironment(t *testing.T) {
	for _, name := range []string{"PGSERVICE", "PGSSLMODE", "PGOPTIONS", "PGTARGETSESSIONATTRS", "PGREQUIREAUTH"} {
		t.Setenv(name, "nonsense")
	}
	c, err := blankPostgresConfig()
	if err != nil || len(c.RuntimeParams) > 0 {
		t.Fatalf("blankPostgresConfig() = %+v, %v, want no parameters", c, err)
	}
}

// No name of a cluster or of a test row leads to the row of another cluster.
func TestRowNames(t *testing.T) {
	long := strings.Repeat("ü", 200)
	seen := map[string]bool{}
	for _, parts := range [][]string{{"a"}, {"A"}, {"a "}, {"a/test/b"}, {"a", "b"}, {"a", ""}, {long}, {long + "x"}, {long, "b"}} {
		name := (&Store{cluster: parts[0]}).rowName(parts[1:]...)
		if seen[name] || len(name) > maxNameBytes {
			t.Errorf("the row of %q is %q, which is taken or too long", parts, name)
		}
		seen[name] = true
	}
}
