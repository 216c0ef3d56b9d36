// SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/sqltest"
)

// AddSQLWitness starts a SQL server on a machine of its own, and makes it the witness of a running cluster of two
// hosts. The machine is not one of Hosts, but Isolate and Reject also disconnect a host from it.
func (c *Cluster) AddSQLWitness(kind sqltest.Kind) *sqltest.Server {
	c.T.Helper()
	c.sqlMachine = c.Lab.AddHost()
	server := sqltest.Start(c.T, kind, c.sqlMachine)
	c.Hosts[0].Write("sql-url", server.URL()+"\n")
	c.Hosts[0].Type("lateral config set sql-witness - <sql-url")
	c.AwaitSQLWitness()
	return server
}

// AwaitSQLWitness waits until every host reports that the SQL witness is ready for a failover.
func (c *Cluster) AwaitSQLWitness() {
	c.T.Helper()
	for _, h := range c.Hosts {
		h.AwaitSQLWitness("ready", func(w *cache.SQLWitnessStatus) bool { return w.Ready })
	}
}

// AwaitSQLWitness waits until the host's status of the SQL witness satisfies wanted.
func (h *Host) AwaitSQLWitness(what string, wanted func(*cache.SQLWitnessStatus) bool) {
	h.T.Helper()
	lab.Eventually(h.T, lab.MaxWait, func() error {
		st, err := h.HTTP.Status(h.T.Context())
		if err == nil && (st.Order.SQLWitness == nil || !wanted(st.Order.SQLWitness)) {
			return fmt.Errorf("%s: the SQL witness is %+v, want %s", h.Name, st.Order.SQLWitness, what)
		}
		return err
	})
}
