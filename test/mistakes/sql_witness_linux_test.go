// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/sqltest"
)

// A witnessSite is a running cluster of two hosts, and a SQL server that is not its witness yet.
type witnessSite struct {
	*redisSite
	server *sqltest.Server
}

// The lab's third host runs the clients, and normally the SQL server.
const thirdHost = 2

func newWitnessSite(t *testing.T, kind sqltest.Kind, serverHost int) witnessSite {
	return startWitnessSite(t, newRedisSite(t), kind, serverHost)
}

func startWitnessSite(t *testing.T, s *redisSite, kind sqltest.Kind, serverHost int) witnessSite {
	s.start()
	_, err := s.lateral(0, "status", "--wait", "1m")
	s.check(err)
	return witnessSite{s, sqltest.Start(t, kind, s.Hosts[serverHost])}
}

// stopFirstHost cuts the first host's power. After a mere exit of Lateral, the other host needs no witness.
func (s witnessSite) stopFirstHost() {
	// The first host has founded the cluster, but a busy machine may have moved the primary since.
	if st := s.clusterStatus(0); st.Hosts[0].Role != "primary" {
		lab.Eventually(s.t, lab.MaxWait, func() error { _, err := s.lateral(0, "failover", s.Hosts[0].Name); return err })
		if st.SQLWitness.Ready {
			s.awaitWitness("is ready", func(w *cache.SQLWitnessStatus) bool { return w.Ready })
		}
	}
	s.Partition(s.Hosts[0], s.Hosts[1])
	s.Partition(s.Hosts[0], s.Hosts[thirdHost])
	s.redisSite.stopFirstHost()
}

// setWitness pipes a URL into lateral config set on the first host.
func (s witnessSite) setWitness(url string, flags ...string) (output string, exitStatus int) {
	cmd := s.Hosts[0].Command(s.binary, append([]string{"config", "set", "sql-witness", "-"}, flags...)...)
	cmd.Env, cmd.Stdin = s.environment(0), strings.NewReader(url+"\n")
	out, err := cmd.CombinedOutput()
	if _, failed := errors.AsType[*exec.ExitError](err); !failed {
		s.check(err)
	}
	s.checkHidesPassword("the output of config set", string(out))
	return string(out), cmd.ProcessState.ExitCode()
}

func (s witnessSite) checkHidesPassword(what, text string) {
	s.t.Helper()
	// The first word of the password is the same in a URL.
	if strings.Contains(text, strings.Fields(sqltest.Password)[0]) {
		s.t.Errorf("%s contains the password: %s", what, text)
	}
}

func (s witnessSite) clusterStatus(host int) (st health.Status) {
	out, _ := s.lateral(host, "status", "--json") // an unhealthy cluster prints its status too
	s.check(json.Unmarshal(out, &st))
	return st
}

// turnOn sets the witness, and waits until a failover would work.
func (s witnessSite) turnOn(url string, flags ...string) (output string) {
	output, status := s.setWitness(url, flags...)
	if status != 0 {
		s.t.Fatalf("config set: exit status %d, want 0: %s", status, output)
	}
	s.awaitWitness("is ready", func(w *cache.SQLWitnessStatus) bool { return w.Ready })
	return output
}

func (s witnessSite) awaitWitness(what string, holds func(*cache.SQLWitnessStatus) bool) {
	for host := range 2 {
		lab.Eventually(s.t, lab.MaxWait, func() error {
			if w := s.clusterStatus(host).SQLWitness; w == nil || !holds(w) {
				return fmt.Errorf("host %d reports the witness %+v, want one that %s", host, w, what)
			}
			return nil
		})
	}
}

func (s witnessSite) blockServer(host int) {
	s.Hosts[host].Run("iptables", "-w", "-A", "OUTPUT", "-p", "tcp", "--dport", fmt.Sprint(s.server.Port), "-j", "DROP")
}

// TestSQLWitnessIsRefused checks that a mistaken URL changes nothing, and that the error names the host that has failed.
func TestSQLWitnessIsRefused(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, kind := range []sqltest.Kind{sqltest.MariaDB, sqltest.PostgreSQL} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			s := newWitnessSite(t, kind, thirdHost)
			url := s.server.URL()
			refuse := func(mistake, url string, names ...string) {
				out, status := s.setWitness(url)
				for _, name := range names {
					if status != 2 || !strings.Contains(strings.Join(strings.Fields(out), " "), name) {
						t.Errorf("%s: exit status %d, want 2 and %q in: %s", mistake, status, name, out)
					}
				}
				for host := range 2 {
					if st := s.clusterStatus(host); st.SQLWitness != nil {
						t.Fatalf("%s: host %d has the witness %+v, want none", mistake, host, st.SQLWitness)
					}
				}
			}
			first, second := s.Hosts[0].Name, s.Hosts[1].Name
			refuse("wrong password", strings.Replace(url, "@", "x@", 1), first)
			refuse("wrong database", url+"x", first, sqltest.Database+"x")
			refuse("wrong port", strings.Replace(url, fmt.Sprint(":", s.server.Port), ":1", 1), first)
			refuse("misspelt option", url+"?sslmdoe=require", "sslmdoe")
			refuse("missing certificate", url+"?sslrootcert=missing.pem", first, "missing.pem")

			reader := `CREATE USER reader IDENTIFIED BY 'x'; GRANT SELECT ON shop.* TO reader;`
			if kind == sqltest.PostgreSQL {
				reader = `CREATE USER reader PASSWORD 'x'; REVOKE CREATE ON SCHEMA public FROM PUBLIC;`
			}
			s.server.SQL(reader)
			scheme, _, _ := strings.Cut(url, "://")
			_, address, _ := strings.Cut(url, "@")
			refuse("no permission", scheme+"://reader:x@"+address, first, "CREATE TABLE", "GRANT")

			s.blockServer(1)
			refuse("firewall of the second host", url, second)
			s.Hosts[1].Run("iptables", "-w", "-F", "OUTPUT")

			// Each host has a server of its own at the same loopback address.
			own := []*sqltest.Server{sqltest.Start(t, kind, s.Hosts[0]), sqltest.Start(t, kind, s.Hosts[1])}
			own[1].Stop()
			own[1].Port = own[0].Port
			own[1].Boot()
			refuse("a server on each host", strings.Replace(own[0].URL(), s.Hosts[0].Addr.String(), "127.0.0.1", 1), first, second)

			for _, server := range append(own, s.server) {
				if tables := server.SQL("SELECT table_name FROM information_schema.tables WHERE table_name = 'lateral_witness';"); tables != "" {
					t.Errorf("tables after the refusals = %q, want none", tables)
				}
			}
			s.turnOn(url)
		})
	}
}

// redirect sends a host's new connections to the SQL server to another port of the same machine, and ends its old connections.
func (s witnessSite) redirect(host, port int) {
	h, from := s.Hosts[host], fmt.Sprint(s.server.Port)
	h.Run("iptables", "-w", "-t", "nat", "-I", "OUTPUT", "-p", "tcp", "--dport", from, "-j", "DNAT", "--to", fmt.Sprint(s.Hosts[thirdHost].Addr, ":", port))
	h.Run("iptables", "-w", "-I", "OUTPUT", "-p", "tcp", "--dport", from, "-m", "conntrack", "!", "--ctstate", "DNAT", "-j", "REJECT", "--reject-with", "tcp-reset")
}

// verdictWithin covers the time until the next fresh login, and the two minutes for which an error is only a warning.
const verdictWithin = 4 * time.Minute

// TestSQLWitnessBreaksLater makes each mistake in a running cluster, and then cuts the power of the primary's machine.
// Either the other host serves, or the status has failed before.
func TestSQLWitnessBreaksLater(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	unavailable := reported("sql-witness-unavailable")
	hidden := latent("sql-witness-unavailable", "the old connection still works")
	tryOn := func(kind sqltest.Kind, name string, serverHost, survivedHosts int, want outcome, mistake func(witnessSite)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newWitnessSite(t, kind, serverHost)
			s.turnOn(s.server.URL())
			mistake(s)
			for host := range 2 {
				s.check(retry(verdictWithin, func() error {
					if st := s.clusterStatus(host); st.Survives.Hosts != survivedHosts || st.Healthy == want.fails {
						return fmt.Errorf("host %d reports survives.hosts = %d and %q, want %d and healthy = %t", host, st.Survives.Hosts, st.Summary, survivedHosts, !want.fails)
					}
					return nil
				}))
				for _, command := range []string{"status --json", "doctor --json", "stats --json", "config show", "backup -"} {
					out, err := s.lateral(host, strings.Fields(command)...)
					if len(out) == 0 {
						t.Errorf("lateral %s has printed nothing: %v", command, err)
					}
					s.checkHidesPassword(command, string(out))
				}
				s.checkHidesPassword("the log", strings.Join(s.services[host][0].Lines(), "\n"))
			}
			checkOutcome(t, s, want)
		})
	}
	try := func(name string, survivedHosts int, want outcome, mistake func(witnessSite)) {
		tryOn(sqltest.PostgreSQL, name, thirdHost, survivedHosts, want, mistake)
	}
	try("no mistake", 1, harmless, func(s witnessSite) {
		if out, _ := s.lateral(1, "doctor"); !strings.Contains(string(out), "is ready for a failover") {
			s.t.Errorf("the doctor says:\n%s\nwant a ready witness", out)
		}
	})
	try("dropped table", 1, harmless, func(s witnessSite) {
		s.server.SQL("DROP TABLE lateral_witness;")
		s.server.AwaitSQL("SELECT count(*) FROM lateral_witness;", "1")
	})
	try("firewall", 0, unavailable, func(s witnessSite) { s.blockServer(1) })
	try("firewall for new connections", 0, hidden, func(s witnessSite) {
		s.Hosts[1].Run("iptables", "-w", "-A", "OUTPUT", "-p", "tcp", "--syn", "--dport", fmt.Sprint(s.server.Port), "-j", "DROP")
	})
	try("stopped server", 0, unavailable, func(s witnessSite) { s.server.Stop() })
	try("changed password", 0, hidden, func(s witnessSite) {
		s.server.SQL("ALTER USER " + sqltest.User + " PASSWORD 'another';")
		if found := s.doctor(); !strings.Contains(found, "password authentication failed") {
			s.t.Errorf("right after the change, the doctor finds %q, want the refused login", found)
		}
	})
	try("changed password and restart", 0, unavailable, func(s witnessSite) {
		s.server.SQL("ALTER USER " + sqltest.User + " PASSWORD 'another';")
		s.server.Stop()
		s.server.Boot()
	})
	try("revoked permission", 0, unavailable, func(s witnessSite) { s.server.SQL("REVOKE UPDATE ON lateral_witness FROM " + sqltest.User + ";") })
	tryOn(sqltest.MariaDB, "revoked permission in MariaDB", thirdHost, 0, unavailable, func(s witnessSite) {
		s.server.SQL("REVOKE UPDATE ON shop.* FROM " + sqltest.User + ";")
	})
	tryOn(sqltest.MariaDB, "read-only server", thirdHost, 0, unavailable, func(s witnessSite) { s.server.SQL("SET GLOBAL read_only = 1;") })
	tryOn(sqltest.MariaDB, "servers that replicate to each other", thirdHost, 0, reported("sql-witness-differs"), func(s witnessSite) {
		twin := s.server.StartTwin()
		s.redirect(1, twin.Port)
		if out, status := s.setWitness(s.server.URL()); status != 2 || !strings.Contains(out, "different servers") {
			s.t.Errorf("config set: exit status %d, want 2 and a refusal of different servers: %s", status, out)
		}
		// Without replication, each host would insert the row on its own server.
		s.server.SQL("DELETE FROM lateral_witness;")
		s.server.AwaitTwin(twin)
		s.server.SQL("STOP REPLICA;")
		twin.SQL("STOP REPLICA;")
		s.awaitWitness("reports different servers", func(w *cache.SQLWitnessStatus) bool { return w.Disagrees })
		s.server.SQL("START REPLICA;")
		twin.SQL("START REPLICA;")
		s.server.AwaitTwin(twin)
	})
	tryOn(sqltest.PostgreSQL, "server on the first host", 0, 0, reported("sql-witness-on-host"), func(s witnessSite) {
		s.awaitWitness("runs on the first host", func(w *cache.SQLWitnessStatus) bool { return w.Hosts[0].ServerIsLocal && !w.Hosts[1].ServerIsLocal })
	})
}

// An operator who confirms a server on one of the hosts gets a warning instead of a failing status.
func TestSQLServerOnAHostCanBeAccepted(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	s := newWitnessSite(t, sqltest.PostgreSQL, 1)
	if out := s.turnOn(s.server.URL(), "--yes"); !strings.Contains(out, "runs on the machine of "+s.Hosts[1].Name) {
		t.Errorf("config set prints %q, want the name of the server's host", out)
	}
	checkOutcome(t, s, warned("sql-witness-on-host-accepted"))
}
